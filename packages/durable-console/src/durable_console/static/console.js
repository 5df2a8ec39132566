// Keeps an open page true: it asks for itself every two seconds while somebody can see it. The page works without this.
"use strict";

const EVERY = 2000;
const SLOW = 10_000; // after which the page says that it has no answer
const LONGEST = 120_000; // after which it asks again
const AT_REST = 1000; // for which the pointer has to rest before anything moves
let tag = "";
let failures = 0;
let took = 0; // by the last answer, in milliseconds
let ahead = 0; // how far the store's clock is before this one, in milliseconds

function distance(seconds) {
  const away = Math.abs(seconds);
  if (away < 99.5) return `${Math.round(away)} s`;
  if (away < 99.5 * 60) return `${Math.round(away / 60)} min`;
  if (away < 47.5 * 3600) return `${Math.round(away / 3600)} h`;
  return `${Math.round(away / 86400)} d`;
}

function countOn() {
  const now = Date.now() + ahead;
  for (const time of document.querySelectorAll("main time:not([data-at])")) {
    const away = (Date.parse(time.dateTime) - now) / 1000;
    const relative = Math.abs(away) < 1 ? "now" : away < 0 ? `${distance(away)} ago` : `in ${distance(away)}`;
    const said = "since" in time.dataset ? distance(away) : relative;
    if (time.textContent !== said) time.textContent = said;
  }
}

let pointer = null; // where the mouse is
let movedAt = -Infinity;
for (const sign of ["pointerover", "pointermove", "pointerdown"]) {
  addEventListener(sign, (event) => {
    pointer = event.pointerType === "touch" ? null : { x: event.clientX, y: event.clientY };
    if (sign !== "pointerover") movedAt = performance.now();
  });
}
document.documentElement.addEventListener("pointerleave", () => (pointer = null));

const isSent = () => "sent" in document.documentElement.dataset; // see presses.js

function say(sentence, isLost = false) {
  if (isSent()) return;
  const notice = document.getElementById("notice");
  if (notice.textContent !== sentence) notice.textContent = sentence;
  document.getElementById("as-of").classList.toggle("lost", isLost);
}

function sayLost(sentence) {
  say(`${sentence} This page is from ${document.querySelector("#as-of time").textContent} UTC.`, true);
}

// Returns whether it has shown the newer page. It does not while that would move what somebody is about to press.
function show(fresh) {
  if (isSent() || performance.now() - movedAt < AT_REST) return false;
  const [page, freshPage] = [document.getElementById("page"), document.adoptNode(fresh.getElementById("page"))];
  const control = pointer && all(page, "a[href], button, summary, input, select, textarea").find((one) => one.contains(document.elementFromPoint(pointer.x, pointer.y)));
  if (control && wouldMove(page, freshPage, control, pointer)) {
    say("This page has changed. Move the pointer aside to see that.");
    return false;
  }
  const top = scrollY;
  document.body.style.minHeight = control ? `${top + innerHeight}px` : ""; // a shorter page would scroll
  mergePage(page, freshPage);
  if (control) scrollTo(scrollX, top);
  document.title = fresh.title;
  return true;
}

// Returns the answer and its text, or null if none comes.
async function ask() {
  const patience = setTimeout(sayLost, SLOW, "The console has not answered yet.");
  try {
    const headers = tag ? { "If-None-Match": tag } : {};
    const answer = await fetch(location.href, { headers, cache: "no-store", signal: AbortSignal.timeout(LONGEST) });
    return { answer, text: await answer.text() };
  } catch {
    return null;
  } finally {
    clearTimeout(patience);
  }
}

function describeRefusal(answer, fresh) {
  const sentence = fresh.getElementById("why-refused")?.textContent.replace(/\.?$/, ".");
  if (!sentence) return `The console cannot be reached, or you are logged out (status ${answer.status}).`;
  return answer.status === 404 ? `It has been deleted. ${sentence}` : `The refresh has failed: ${sentence}`;
}

async function look() {
  if (document.hidden || isSent() || "static" in document.body.dataset) return;
  const began = Date.now();
  const got = await ask();
  failures += 1;
  if (!got) return sayLost("The console has stopped, or cannot be reached.");
  const { answer, text } = got;
  const fresh = new DOMParser().parseFromString(text, "text/html");
  if (!answer.headers.has("X-Now")) return sayLost(describeRefusal(answer, fresh));
  failures = 0;
  took = Date.now() - began;
  ahead = Date.parse(answer.headers.get("X-Now")) - Date.now();
  if (answer.status === 200) {
    if (!show(fresh)) return;
    const { typed, focused } = formsInUse(document.body);
    tag = typed.length || focused.length ? "" : answer.headers.get("ETag"); // those forms are yet to be updated
  }
  document.querySelector("#as-of time").textContent = new Date(Date.now() + ahead).toISOString().slice(11, 19);
  say(document.querySelector("[data-gone]") ? "The form in which you have typed no longer applies. Reload the page to remove it." : "");
}

let looking = Promise.resolve(); // one at a time, so that an older answer never replaces a newer one

function refresh() {
  looking = looking.then(look).then(countOn).catch((error) => {
    reportError(error);
    sayLost("The refresh has failed: reload the page.");
  });
  return looking;
}

async function keepLooking() {
  await refresh();
  setTimeout(keepLooking, Math.max(EVERY * Math.min(1 + failures, 15), 10 * took)); // a busy store is asked less often
}

setTimeout(keepLooking, EVERY);
document.addEventListener("visibilitychange", refresh);
