
// ---- The list of events ----

const keptEvents = 500;
const events = []; // newest first
let lastEventID = "";

// fetchEvents asks for the new events. An open stream would hide a server that hangs, because silence is normal there.
async function fetchEvents() {
  const text = await read("events?follow=false", { "Last-Event-ID": lastEventID });
  for (const line of text.split("\n\n").slice(0, -1).flatMap(event => event.split("\n"))) { // the last part is empty, or cut off
    if (line.startsWith("id: ")) lastEventID = line.slice(4);
    if (line.startsWith("data: ")) recordEvent(line.slice(6));
  }
}

// recordEvent lists an event once, however often it is replayed.
function recordEvent(data) {
  if (events.some(e => e.data === data)) return;
  const e = JSON.parse(data), at = Date.parse(e.time), list = byId("events");
  if (e.action === "omit lines") {
    const { action, lines, first_groups } = e.fields;
    Object.assign(e, { action, because: `${number(+lines)} more, in groups such as ${first_groups.slice(1, -1).split(" ", 3).join(", ")}`, fields: {} });
  }
  const details = Object.entries({ term: e.term, ...e.fields, "events missed before:": e.missed }).filter(([, value]) => value);
  const action = make("b", e.action + (e.peer ? ` (${e.peer})` : ""), e.level, e.action === "become leader" && e.term ? `color: var(--term${e.term % 8})` : "");
  // The reason comes after the peer, because it may call the peer "it".
  const words = [action, make("span", e.because ? ": " + e.because : "", "soft"), make("small", details.map(pair => pair.join("\u00a0")).join(" · "), "soft")];
  const place = firstWhere(events.length, i => events[i].at <= at);
  events.splice(place, 0, { ...e, at, data });
  list.insertBefore(make("li", [make("time", clock(at), "soft"), make("b", e.node), make("span", words)]), list.children[place] ?? null);
  if (events.splice(keptEvents).length) list.lastChild.remove();
}
