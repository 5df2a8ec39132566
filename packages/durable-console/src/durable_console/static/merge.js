// Changes a page into its newer version, so that focus, typed text and what is open stay with their item.
"use strict";

// The fields of a form hide its members: with <input name="contains">, `form.contains` is that input.
// So no member of a form is used here. A form is kept or replaced as a whole, by its parent.
const isForm = (node) => node instanceof HTMLFormElement;
const all = (element, selector) => [...Element.prototype.querySelectorAll.call(element, selector)];
const attribute = (element, name) => Element.prototype.getAttribute.call(element, name);
const holds = (node, other) => Node.prototype.contains.call(node, other);

// Says which item a node shows. Siblings with equal identities are matched in their order.
function identity(node) {
  if (!(node instanceof Element)) return node.nodeName;
  if (isForm(node)) {
    const fields = all(node, ":is(input, select, textarea):not([name=seen])");
    return JSON.stringify([attribute(node, "action"), ...fields.map((field) => [field.name, field.type === "hidden" && field.value])]);
  }
  if (node.id) return `${node.nodeName}#${node.id}`;
  const link = node.matches("li, tr, p") ? node.querySelector("a[href]") : node;
  return `${node.nodeName} ${link?.getAttribute("href") ?? node.classList[0] ?? ""}`;
}

function hasTypedText(form) {
  const isChanged = (field) => (field instanceof HTMLSelectElement ? field.selectedIndex > 0 : field.value !== field.defaultValue);
  return all(form, "input, select, textarea").some(isChanged);
}

// The forms that somebody has begun to use. They stay as they are, with what they say about their item.
function formsInUse(root) {
  const forms = all(root, "form");
  return { typed: forms.filter(hasTypedText), focused: forms.filter((form) => holds(form, document.activeElement)) };
}

function mergeAttributes(old, fresh) {
  for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
    if (name === "open" || name === "tabindex") continue;
    if (!fresh.hasAttribute(name)) old.removeAttribute(name);
    else if (old.getAttribute(name) !== fresh.getAttribute(name)) old.setAttribute(name, fresh.getAttribute(name));
  }
}

// Returns the node to show: `old`, which it changes, or else `fresh`.
function merge(old, fresh, inUse) {
  if (isForm(old)) {
    const stays = inUse.typed.includes(old) || inUse.focused.includes(old) || Node.prototype.isEqualNode.call(old, fresh);
    return stays ? old : fresh;
  }
  if (!(old instanceof Element)) {
    if (old.data !== fresh.data) old.data = fresh.data;
  } else if (old.nodeName !== "TIME" || old.dateTime !== fresh.dateTime) {
    mergeAttributes(old, fresh);
    mergeChildren(old, fresh, inUse);
  }
  return old;
}

function mergeChildren(parent, fresh, inUse) {
  const unmatched = new Map();
  for (const child of parent.childNodes) {
    const key = identity(child);
    if (!unmatched.has(key)) unmatched.set(key, []);
    unmatched.get(key).push(child);
  }
  const wanted = [...fresh.childNodes].map((child) => {
    const old = unmatched.get(identity(child))?.shift();
    return old ? merge(old, child, inUse) : child;
  });
  const matched = new Set(wanted);
  [...parent.childNodes].forEach((child, place) => {
    if (matched.has(child)) return;
    if (inUse.typed.some((form) => holds(child, form))) {
      Element.prototype.setAttribute.call(child, "data-gone", ""); // what was typed can still be copied
      wanted.splice(place, 0, child);
    } else {
      parent.removeChild(child);
    }
  });
  wanted.forEach((child, place) => {
    const there = parent.childNodes[place] ?? null;
    if (there !== child) parent.insertBefore(child, there);
  });
}

// Returns whether a merge would take a control away from under a point. It tries that on a hidden copy.
function wouldMove(page, fresh, control, point) {
  const copy = page.cloneNode(true);
  const [originals, copies] = [all(page, "*"), all(copy, "*")];
  const twinOf = (element) => copies[originals.indexOf(element)];
  const { typed, focused } = formsInUse(page);
  copy.classList.add("trial");
  document.body.append(copy);
  try {
    mergeChildren(copy, fresh.cloneNode(true), { typed: typed.map(twinOf), focused: focused.map(twinOf) });
    const isUnderPoint = (box) => box.left - 1 <= point.x && point.x <= box.right + 1 && box.top - 1 <= point.y && point.y <= box.bottom + 1;
    return ![...twinOf(control).getClientRects()].some(isUnderPoint);
  } finally {
    copy.remove();
  }
}

// If what had the focus is gone, its item gets it, and never another button.
function mergePage(page, fresh) {
  const focused = document.activeElement;
  const around = all(page, "[id]:not(form)").filter((element) => element.contains(focused));
  mergeChildren(page, fresh, formsInUse(page));
  if (document.activeElement === focused) return;
  const heir = focused.isConnected ? focused : around.findLast((element) => element.isConnected);
  if (heir && heir !== focused) heir.tabIndex = -1;
  heir?.focus({ preventScroll: true });
}
