// Follows a link to a name or a section that has moved from one page to another.
// The redirects of mkdocs.yml cannot do that, because the old page still exists.
{
  // For each old page, the new addresses of its anchors. An address without an anchor keeps the
  // old one, and a class takes its members along.
  const MOVED = {
    "reference/blocking/": {
      "durable_core.Run": "../run/",
      "durable_flow.blocking.BlockingRun": "../blocking-run/",
      "durable_flow.workflows.Workflow": "../workflow/",
      "durable_flow.workflows.Started": "../workflow/",
    },
    "reference/upgrading/": {
      "lost-writes-on-sqlite": "../upgrading-older/",
      "gaps-after-a-failover": "../upgrading-older/",
      "lost-writes-on-postgres": "../upgrading-older/",
      "changes-since-012": "../upgrading-older/",
      "while-012-still-runs": "../upgrading-older/",
      "rolling-back-to-012": "../upgrading-older/",
    },
    "reference/upgrading-older/": {
      "a-failed-cleanup-after-the-deadline": "../recovery/",
      "after-a-child-has-failed": "../recovery/#cancelling-after-a-child-has-failed",
      "convert-a-shield": "../../how-to/sagas/#replace-a-shield-with-finish",
      "stores-written-for-early-01": "#from-early-01",
      "in-your-tests": "#from-011",
    },
    "reference/known-limitations/": {
      "cancelling-a-task": "../../how-to/children/#cancel-a-child-with-its-task",
      "a-child-outlives-its-task": "../../how-to/children/#cancel-a-child-with-its-task",
      "again-deletes-the-messages-of-a-cancelled-task": "../../how-to/messages/#receive-messages",
      "messages-and-values": "#messages",
      "a-subclass-loses-its-fields": "../../how-to/types/#what-is-preserved",
      "a-cancelled-job-leaves-the-state-ahead": "../../how-to/entities/#act-on-a-change",
      "a-deploy-fires-a-timer-again": "../../how-to/versioning/#change-an-entity",
      "two-entities-wait-for-each-other": "../../how-to/entities/#steps-and-failures",
      "an-earlier-release-deletes-a-request": "../upgrading-older/#while-012-still-runs",
      "deploys": "../../how-to/sagas/#deploys",
      "an-added-call-hides-an-undo": "../../how-to/sagas/#deploys",
      "an-added-call-ends-a-cleanup": "../../how-to/versioning/#add-a-call-before-a-cleanup-that-waits",
      "three-failed-children-end-the-parents-cleanup": "../../how-to/parallel/#retry-a-failed-group",
      "a-changed-hold-lets-others-in": "../../how-to/rate-limits/#change-a-limit-or-pause-a-queue",
      "parallel-graphs-change-their-winner": "../../how-to/agents/#langgraph",
      "a-replay-keeps-an-equal-dict-key": "../../how-to/agents/#context-and-deps",
      "a-replay-loses-a-change-inside-a-deque": "../../how-to/agents/#context-and-deps",
      "processes-and-clocks": "#processes",
      "preloaded-processes-share-objects": "../../how-to/workers/#import-once-preload",
      "a-clock-is-set-back": "../reliability/#after-a-wrong-clock-or-lost-data",
    },
    "how-to/entities/": {
      "deploy-a-change": "../versioning/#change-an-entity",
      "synchronous-code-and-tests": "../synchronous/#the-blocking-client",
    },
    "how-to/parallel/": {
      "clean-up-in-parallel": "../cancellation/#cleanup-steps-are-protected",
    },
    "how-to/signals/": {
      "an-exact-deadline": "../entities/#timers-and-deadlines",
    },
  }

  const follow = () => {
    const path = location.pathname.replace(/index\.html$/, "")
    const oldPage = Object.keys(MOVED).find(page => path.endsWith(`/${page}`))
    const anchor = location.hash.slice(1)
    for (const [name, address] of Object.entries(MOVED[oldPage] ?? {})) {
      if (anchor === name || anchor.startsWith(`${name}.`)) {
        const [newPage, newAnchor = anchor] = address.split("#")
        // Without an entry in the history, from which "Back" would only come here again.
        location.replace(`${newPage}${location.search}#${newAnchor}`)
      }
    }
  }

  follow()
  addEventListener("hashchange", follow)

  // If a page loads slowly, the theme saves its position before the browser has scrolled to the
  // anchor, and restores that in the next frame. So this looks one frame later.
  const returnToAnchor = () => {
    if (scrollY === 0) {
      document.querySelector(":target")?.scrollIntoView()
    }
  }
  addEventListener("load", () => requestAnimationFrame(() => requestAnimationFrame(returnToAnchor)))
}
