// Follows a link to a name that has moved from one page of the reference to another.
// The redirects of mkdocs.yml cannot do that, because the old page still exists.
{
  // For each old page, the new pages of its names. A class takes its members along.
  const MOVED = {
    "reference/blocking/": {
      "durable_core.Run": "../run/",
      "durable_flow.blocking.BlockingRun": "../blocking-run/",
      "durable_flow.workflows.Workflow": "../workflow/",
      "durable_flow.workflows.Started": "../workflow/",
    },
  }

  const follow = () => {
    const path = location.pathname.replace(/index\.html$/, "")
    const oldPage = Object.keys(MOVED).find(page => path.endsWith(`/${page}`))
    const anchor = location.hash.slice(1)
    for (const [name, newPage] of Object.entries(MOVED[oldPage] ?? {})) {
      if (anchor === name || anchor.startsWith(`${name}.`)) {
        // Without an entry in the history, from which "Back" would only come here again.
        location.replace(newPage + location.search + location.hash)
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
