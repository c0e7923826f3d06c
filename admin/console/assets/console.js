// The console's pages work without this script. It keeps them up to date, searches while the user
// types, copies commands, and remembers the theme.
'use strict';

const interval = 2000; // milliseconds between updates
const timeout = 8000; // for a response
const $ = (selector, within = document) => within.querySelector(selector);

function remember(name, value) {
  document.cookie = `pstorage-${name}=${value}; path=/; max-age=31536000; secure; samesite=lax`;
}

// merge makes a node equal to a newer one. It changes only what differs, so that focus, selection,
// what is typed and what is unfolded stay as they are.
function merge(node, newer) {
  if (node.nodeName !== newer.nodeName || node.id !== newer.id) {
    node.replaceWith(newer);
  } else if (node.nodeType !== Node.ELEMENT_NODE) {
    if (node.nodeValue !== newer.nodeValue) node.nodeValue = newer.nodeValue;
  } else if (!node.matches('[data-search], [data-copy], details.menu[open]')) {
    mergeAttributes(node, newer);
    mergeChildren(node, newer);
  }
}

function mergeAttributes(node, newer) {
  for (const name of node.getAttributeNames()) {
    if (name !== 'open' && !newer.hasAttribute(name)) node.removeAttribute(name);
  }
  for (const {name, value} of newer.attributes) {
    if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  }
}

// mergeChildren pairs children in their order. Parts that come and go have an id.
function mergeChildren(node, newer) {
  const wanted = [...newer.childNodes];
  const ids = new Set(wanted.map(child => child.id));
  for (const child of [...node.children]) {
    if (child.id && !ids.has(child.id)) child.remove();
  }
  const present = new Set([...node.children].map(child => child.id));
  wanted.forEach((child, i) => {
    const old = node.childNodes[i];
    if (!old || (child.id && !present.has(child.id))) node.insertBefore(child, old ?? null);
    else merge(old, child);
  });
  while (node.childNodes.length > wanted.length) node.lastChild.remove();
}

const boxes = () => [...document.querySelectorAll('[form=bulk]')];

// showSelection updates the controls that depend on which volumes are selected.
function showSelection() {
  const all = $('[data-select-all]'), count = boxes().filter(box => box.checked).length;
  if (!all) return;
  all.checked = count === boxes().length;
  all.indeterminate = count > 0 && !all.checked;
  for (const button of document.querySelectorAll('#bulk button')) button.disabled = count === 0;
}

let updates = 0; // only the answer to the last request counts

// update asks for the page again. Unless the user has caused that, it does not keep the session
// alive.
async function update(byUser) {
  const number = ++updates;
  try {
    const answer = await fetch(location.href, {headers: byUser ? {} : {'Pstorage-Live': '1'}, signal: AbortSignal.timeout(timeout)});
    const text = await answer.text();
    if (number !== updates) return;
    if (answer.status === 401 || answer.redirected) return location.reload();
    const page = new DOMParser().parseFromString(text, 'text/html');
    const selected = new Set(boxes().filter(box => box.checked).map(box => box.value));
    merge($('#shell'), $('#shell', page));
    for (const box of boxes()) box.checked = selected.has(box.value); // rows may have moved
    showSelection();
    document.title = page.title;
    $('#offline').hidden = true;
  } catch {
    if (number === updates) showOffline();
  }
}

// showOffline withdraws the last known health. The next update restores it.
function showOffline() {
  $('#offline').hidden = false;
  const badge = $('.health .state');
  if (badge) Object.assign(badge, {className: 'state plain', textContent: 'unknown'});
  $('.headline.good')?.classList.add('withdrawn');
}

async function live() {
  if (!document.hidden) await update(false);
  setTimeout(live, interval);
}

function valuesOf(form) {
  const values = new URLSearchParams(new FormData(form));
  for (const secret of form.querySelectorAll('[type=password]')) values.delete(secret.name);
  for (const {name, value} of form.querySelectorAll('[data-location]')) {
    if (value.includes('@')) values.delete(name); // it may have credentials
  }
  return values;
}

// showApplicable hides the fields that depend on another choice, and keeps them out of the request.
function showApplicable() {
  for (const part of document.querySelectorAll('[data-when]')) {
    const [name, value] = part.dataset.when.split('='), control = $('input, select', part);
    part.hidden = control.disabled = (control.form.elements[name]?.value ?? '') !== value;
  }
}

function search(form) {
  history.replaceState(null, '', `?${valuesOf(form)}`);
  update(true);
}

// showLine has the server say which command the form stands for now.
async function showLine(form) {
  const number = ++updates;
  const answer = await fetch(`${form.getAttribute('action')}/line?${valuesOf(form)}`);
  const line = await answer.text();
  if (number === updates && answer.ok && !answer.redirected) $('#line code').textContent = line;
}

async function copy(button) {
  const code = $('code', button.parentNode), label = $('span', button);
  try {
    await navigator.clipboard.writeText(code.textContent);
    label.textContent = $('#said').textContent = 'Copied';
  } catch {
    getSelection().selectAllChildren(code);
    label.textContent = $('#said').textContent = document.execCommand('copy') ? 'Copied' : 'Press Ctrl+C';
  }
  setTimeout(() => { label.textContent = 'Copy'; $('#said').textContent = ''; }, interval);
}

function switchTheme() {
  const page = document.documentElement.dataset;
  const dark = page.theme ? page.theme === 'dark' : matchMedia('(prefers-color-scheme: dark)').matches;
  page.theme = dark ? 'light' : 'dark';
  remember('theme', page.theme);
}

function closeMenus(except) {
  for (const menu of document.querySelectorAll('details.menu[open]')) {
    if (menu.contains(except)) continue;
    if (menu.contains(document.activeElement)) $('summary', menu).focus();
    menu.open = false;
  }
}

let typing;
document.addEventListener('input', ({target: {form}}) => {
  clearTimeout(typing);
  if (form?.matches('[data-search]')) typing = setTimeout(search, 120, form);
  if (form?.matches('[data-line]')) showApplicable();
  if (form?.matches('[data-line]')) typing = setTimeout(showLine, 60, form);
});

document.addEventListener('change', ({target}) => {
  if (target.matches('[data-select-all]')) for (const box of boxes()) box.checked = target.checked;
  showSelection();
  showApplicable();
});
addEventListener('pageshow', showSelection);
addEventListener('pageshow', showApplicable);

document.addEventListener('click', ({target}) => {
  closeMenus(target);
  if (target.closest('[data-copy]')) copy(target.closest('[data-copy]'));
  if (target.closest('[data-theme-switch]')) switchTheme();
});

document.addEventListener('keydown', event => {
  if (event.key === 'Escape') closeMenus(null);
  if (event.key === '/' && !event.target.matches('input, select') && $('[data-search]')) {
    event.preventDefault();
    $('[data-search] input').select();
  }
});

// A second click must not do the same again.
document.addEventListener('submit', event => {
  const form = event.target;
  if (form.method !== 'post' || form.matches('[data-download]')) return;
  if (form.ariaBusy) event.preventDefault();
  form.ariaBusy = 'true';
});
addEventListener('pageshow', () => { for (const form of document.forms) form.ariaBusy = null; });

remember('zone', `${-new Date().getTimezoneOffset()}|${Intl.DateTimeFormat().resolvedOptions().timeZone}`);
$('[data-submit]')?.submit();
showApplicable();
$('[data-line] .field :is(input, select):enabled')?.focus();
if ('live' in document.body.dataset) setTimeout(live, interval / 2);
