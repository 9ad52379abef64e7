// Elements, colours and lifelines, for the live page and the trace page.

const byId = id => document.getElementById(id);
const fill = (element, ...children) => element.replaceChildren(...children);

// printable escapes, as Go does, the characters that are invisible or reorder the text around them.
const printable = words => words.replace(/(?![\n\t])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, character => {
  const hex = character.codePointAt(0).toString(16);
  return hex.length > 4 ? "\\U" + hex.padStart(8, "0") : "\\u" + hex.padStart(4, "0");
});

// make returns an element. Strings in content become printable text, never markup.
function make(tag, content, name, style) {
  const element = document.createElement(tag);
  if (typeof content === "string") element.textContent = printable(content);
  else if (content) element.append(...content.map(part => typeof part === "string" ? printable(part) : part));
  if (name) element.className = name;
  if (style) element.style.cssText = style;
  return element;
}

// firstWhere returns the first place in a sorted list of which the test is true.
function firstWhere(length, test) {
  let low = 0, high = length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (test(middle)) high = middle; else low = middle + 1;
  }
  return low;
}

function canvasOf(id) {
  const canvas = document.getElementById(id);
  return { canvas, c: canvas.getContext("2d"), width: 0, height: 0 };
}

function fit(surface) {
  const { canvas, c } = surface, ratio = window.devicePixelRatio || 1;
  surface.width = canvas.clientWidth;
  surface.height = canvas.clientHeight;
  canvas.width = Math.round(surface.width * ratio);
  canvas.height = Math.round(surface.height * ratio);
  c.setTransform(ratio, 0, 0, ratio, 0, 0);
}

let color = {};
function readColors() {
  const style = getComputedStyle(document.documentElement);
  color = new Proxy({}, { get: (known, name) => known[name] ??= style.getPropertyValue("--" + name).trim() });
}

const termColor = term => color["term" + term % 8];

function roleColor(s) {
  switch (s.role) {
    case "leader": return termColor(s.term);
    case "candidate": return color.candidate;
    case "pre-candidate": return color.asking;
    default: return color.follower;
  }
}

const inkOnRole = s => s.role === "leader" ? color.onTerm : s.role === "candidate" ? color.onCandidate : color.ink;

// startTheme follows the system's choice of light or dark. It returns the function of the button #theme.
function startTheme(redraw) {
  const system = window.matchMedia("(prefers-color-scheme: dark)");
  const set = dark => {
    document.documentElement.classList.toggle("dark", dark);
    readColors();
  };
  set(system.matches);
  system.onchange = () => { set(system.matches); redraw(); };
  return byId("theme").onclick = () => { set(); redraw(); };
}

const tile = (style, words) => make("span", [make("b", "", "", style), words], "legend");
const sign = (glyph, tone, words) => make("span", [make("span", glyph, "", `color: var(--${tone})`), words], "legend");
const lifelineLegend = () => [
  tile("background: linear-gradient(90deg, var(--term0) 33%, var(--term1) 33% 66%, var(--term2) 66%)", "leader, a colour for each term"),
  tile("background: var(--follower); border-bottom: 4px solid var(--term0)", "follower of that leader"),
  tile("background: linear-gradient(90deg, var(--asking) 50%, var(--candidate) 50%)", "pre-candidate, candidate"),
  sign("★", "term0", "elected"),
  sign("╷╷╷", "good", "commit advances"),
];

// ---- The canvas #diagram: time runs to the right, in any unit, and each node has a lifeline ----

const diagram = canvasOf("diagram");
const band = 9; // half of a lifeline's height
const view = { begin: 0, end: 1 };
let gutter = 46; // the room for names
const x = t => gutter + (t - view.begin) / (view.end - view.begin) * (diagram.width - gutter);
const timeAt = px => view.begin + (px - gutter) / (diagram.width - gutter) * (view.end - view.begin);

// text writes within a stretch, as far as it can be seen, if there is room.
function text(s, left, right, y, fill, font = "11px system-ui, sans-serif") {
  const { c } = diagram;
  left = Math.max(left, gutter) + 5;
  right = Math.min(right, diagram.width) - 3;
  c.font = font;
  if (right - left < c.measureText(s).width) return false;
  c.fillStyle = fill;
  c.textAlign = "left";
  c.textBaseline = "middle";
  c.fillText(s, left, y);
  return true;
}

// drawLifeline draws segments {begin, end, state}. A state's leader is negative if it knows none.
function drawLifeline(segments, y, downWords) {
  const { c } = diagram;
  for (const { begin, end, state: s } of segments) {
    const left = x(begin), right = x(end);
    if (right < gutter || left > diagram.width) continue;
    const width = Math.max(right - left, s.role === "follower" || !s.up ? 0 : 2);
    if (!s.up) {
      c.strokeStyle = color.down;
      c.lineWidth = 1.5;
      c.setLineDash([3, 4]);
      c.beginPath();
      c.moveTo(left, y);
      c.lineTo(right, y);
      c.stroke();
      c.setLineDash([]);
      if (begin > 0) text(downWords, left + 10, right, y - 9, color.soft);
      continue;
    }
    c.fillStyle = roleColor(s);
    c.fillRect(left, y - band, width, 2 * band);
    if (s.role === "follower" && s.leader >= 0) { // its leader, by the colour of that term
      c.fillStyle = termColor(s.term);
      c.fillRect(left, y + band - 4, width, 4);
    }
    if (s.frozen) {
      c.fillStyle = hatching();
      c.fillRect(left, y - band, width, 2 * band);
    }
    const leads = s.role === "leader", term = `term ${s.term}`;
    const role = leads || s.role === "candidate" ? s.role + " · " : s.role === "pre-candidate" ? "asks · " : "";
    const fill = inkOnRole(s), font = (leads ? "600 " : "") + "11px system-ui, sans-serif";
    for (const words of [role + term + (s.frozen ? " · stands still" : ""), term, String(s.term)]) {
      if (text(words, left, right, y - (s.role === "follower" ? 1.5 : 0), fill, font)) break;
    }
  }
}

let hatch = {};
function hatching() {
  if (hatch.of !== color.ink) {
    const tile = document.createElement("canvas");
    tile.width = tile.height = 8;
    const t = tile.getContext("2d");
    t.strokeStyle = color.ink;
    t.globalAlpha = .45;
    t.lineWidth = 1.5;
    t.beginPath();
    for (const at of [-8, 0, 8]) { t.moveTo(at - 1, 9); t.lineTo(at + 9, -1); }
    t.stroke();
    hatch = { of: color.ink, pattern: diagram.c.createPattern(tile, "repeat") };
  }
  return hatch.pattern;
}

// drawCommits draws a tick for each advance of the commit index, one for each pixel at most.
function drawCommits(list, y) {
  const { c } = diagram;
  const ticks = [];
  let before = -9;
  for (let i = firstWhere(list.length, k => list[k].at >= view.begin); i < list.length && list[i].at <= view.end; i++) {
    const px = Math.round(x(list[i].at));
    if (px > before + 1) ticks.push({ px, commit: list[i].commit, before: before = px });
  }
  c.fillStyle = color.good;
  c.globalAlpha = ticks.length > 200 ? .45 : 1;
  ticks.forEach((tick, i) => {
    c.fillRect(tick.px, y + band + 1, 1.5, 6);
    const room = (ticks[i + 1]?.px ?? Infinity) - tick.px;
    if (room > 40 && ticks.length < 60) text(String(tick.commit), tick.px - 1, tick.px + room, y + band + 6, color.good, "10px system-ui, sans-serif");
  });
  c.globalAlpha = 1;
}

// drawMark marks an event at a lifeline, and returns the top of the mark.
function drawMark(kind, term, px, y) {
  const { c } = diagram;
  let top = y - band - 9;
  switch (kind) {
    case "crash": case "stop":
      top = y - 6;
      c.strokeStyle = color.bad;
      c.lineWidth = 3;
      c.beginPath();
      c.moveTo(px - 6, y - 6); c.lineTo(px + 6, y + 6);
      c.moveTo(px + 6, y - 6); c.lineTo(px - 6, y + 6);
      c.stroke();
      break;
    case "become leader":
      star(px, y - band - 7, termColor(term));
      break;
    default:
      c.fillStyle = kind === "start" ? color.good : /vote|election/.test(kind) ? color.candidate : color.soft;
      c.beginPath();
      c.arc(px, y - band - 5, kind === "start election" ? 4 : 2.6, 0, 7);
      c.fill();
  }
  return top;
}

function star(px, y, fill) {
  const { c } = diagram;
  c.fillStyle = fill;
  c.beginPath();
  for (let i = 0; i < 10; i++) {
    const r = i % 2 ? 3 : 7, a = Math.PI * (i / 5 - .5);
    c.lineTo(px + r * Math.cos(a), y + r * Math.sin(a));
  }
  c.fill();
}

function drawName(name, s, y) {
  const { c } = diagram;
  c.fillStyle = s.up ? roleColor(s) : color.raised;
  c.beginPath();
  c.roundRect(12, y - 13, gutter - 20, 26, 6);
  c.fill();
  c.fillStyle = s.up ? inkOnRole(s) : color.soft;
  c.font = "600 14px system-ui, sans-serif";
  c.textAlign = "center";
  c.textBaseline = "middle";
  c.fillText(name, gutter / 2 + 2, y + 1, gutter - 26);
}
