// Keeps an open page true: it asks for itself every two seconds while somebody can see it. The page works without this.
"use strict";

const EVERY = 2000;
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

// `form.id` would be the field of that name, if there is one.
const idOf = (node) => (node.nodeType === Node.ELEMENT_NODE ? node.getAttribute("id") : null);

// Changes `old` into `fresh` where they differ. What a person has opened stays open, and a form that is in use stays as it is.
function update(old, fresh) {
  if (old.nodeType !== fresh.nodeType || old.nodeName !== fresh.nodeName || idOf(old) !== idOf(fresh)) {
    old.replaceWith(fresh);
    return;
  }
  if (old.nodeType !== Node.ELEMENT_NODE) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return;
  }
  if (old.nodeName === "FORM" && old.contains(document.activeElement)) return;
  if (old.nodeName === "TIME" && old.dateTime === fresh.dateTime) return;
  for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
    if (name === "open") continue;
    if (!fresh.hasAttribute(name)) old.removeAttribute(name);
    else if (old.getAttribute(name) !== fresh.getAttribute(name)) old.setAttribute(name, fresh.getAttribute(name));
  }
  const named = new Map([...old.children].filter(idOf).map((child) => [idOf(child), child]));
  let place = old.firstChild;
  for (const child of [...fresh.childNodes]) {
    const same = named.get(idOf(child));
    if (same && same !== place) {
      old.insertBefore(same, place);
      place = same;
    }
    if (!place || (idOf(child) && !same)) {
      old.insertBefore(child, place);
      continue;
    }
    const next = place.nextSibling;
    update(place, child);
    place = next;
  }
  while (place) {
    const next = place.nextSibling;
    place.remove();
    place = next;
  }
}

// Rows do not move away under somebody who is about to choose one.
let moved = 0;
for (const sign of ["pointermove", "keydown"]) document.addEventListener(sign, () => (moved = Date.now()));
const isChoosing = () => Date.now() - moved < EVERY && document.querySelector(":is(.workflows, .lines, .names):is(:hover, :focus-within)");

async function look() {
  if (document.hidden || isChoosing() || "static" in document.body.dataset) return;
  const asOf = document.querySelector("#as-of");
  const began = Date.now();
  try {
    const answer = await fetch(location.href, { headers: tag ? { "If-None-Match": tag } : {}, cache: "no-store" });
    if (answer.status === 200) {
      tag = answer.headers.get("ETag") ?? "";
      const fresh = new DOMParser().parseFromString(await answer.text(), "text/html");
      for (const part of ["#top nav", "#content"]) update(document.querySelector(part), document.adoptNode(fresh.querySelector(part)));
      document.title = fresh.title;
    } else if (answer.status !== 304) {
      throw new Error(`status ${answer.status}`);
    }
    ahead = Date.parse(answer.headers.get("X-Now")) - Date.now();
    asOf.querySelector("time").textContent = new Date(Date.now() + ahead).toISOString().slice(11, 19);
    asOf.classList.remove("lost");
    failures = 0;
    took = Date.now() - began;
  } catch {
    failures += 1;
    if (failures > 1) asOf.classList.add("lost"); // the time stands still, and takes the colour of trouble
  }
}

async function keepLooking() {
  await look();
  countOn();
  setTimeout(keepLooking, Math.max(EVERY * Math.min(1 + failures, 15), 10 * took)); // a busy store is asked less often
}

setTimeout(keepLooking, EVERY);
document.addEventListener("visibilitychange", look);
