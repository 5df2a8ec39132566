// Makes one action of a double click, or of Enter pressed twice. It is loaded before the page is shown, which the second press may hit.
"use strict";

{
  const ECHO = 600; // milliseconds for which a new page ignores a repeat of the press that led to it
  const NEAR = 24; // pixels
  const STORED = "durable-console-press";
  const root = document.documentElement;

  let previous = null; // that press, until the person does something else
  let shownAt = Infinity;

  // Returns the press that was stored, and stores another.
  function exchange(press) {
    try {
      const stored = sessionStorage.getItem(STORED);
      sessionStorage.setItem(STORED, JSON.stringify(press));
      return JSON.parse(stored);
    } catch (error) {
      if (error.name !== "SecurityError" && error.name !== "QuotaExceededError") throw error;
      return { isUnknown: true };
    }
  }

  function isLikePrevious(press) {
    if (!previous) return false;
    if (previous.isUnknown) return true;
    if (press.key || previous.key) return press.key === previous.key;
    return Math.hypot(press.x - previous.x, press.y - previous.y) < NEAR;
  }

  function judge(event, press, isRepeat) {
    if (isRepeat || (isLikePrevious(press) && event.timeStamp < shownAt + ECHO)) event.preventDefault();
    else exchange(press);
  }

  const placeOf = (event) => ({ x: event.clientX, y: event.clientY });

  addEventListener("click", (event) => {
    const isByKey = event.detail === 0;
    const isOnControl = event.composedPath().some((node) => node instanceof HTMLAnchorElement || node instanceof HTMLButtonElement || node.localName === "summary");
    if (!isByKey && isOnControl) judge(event, placeOf(event), event.detail > 1);
  });

  addEventListener("keydown", (event) => {
    if (event.key !== "Enter") previous = null;
    else if (!(event.target instanceof HTMLTextAreaElement)) judge(event, { key: event.key }, event.repeat);
  });

  addEventListener("pointermove", (event) => {
    if (!previous?.key && !isLikePrevious(placeOf(event))) previous = null;
  });

  // A page sends one change, however long the answer takes.
  addEventListener("submit", (event) => {
    if (Element.prototype.getAttribute.call(event.target, "method") !== "post") return;
    if ("sent" in root.dataset) event.preventDefault();
    root.dataset.sent = "";
    document.getElementById("notice").textContent = "Sent. If no answer comes, reload the page to see what has happened.";
  });

  // Back and Reload lead from a confirmation to its item, and do not send the form again.
  addEventListener("DOMContentLoaded", () => {
    if (document.body.dataset.address) history.replaceState(null, "", document.body.dataset.address);
  });

  previous = exchange(null);
  addEventListener("pageshow", (event) => {
    requestAnimationFrame(() => (shownAt = performance.now()));
    if (!event.persisted) return;
    delete root.dataset.sent; // the browser has kept this page for its Back button
    document.getElementById("notice").textContent = "";
  });
}
