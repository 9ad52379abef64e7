
// ---- The whole fleet, if this host is part of one ----

const fleetInterval = 1e3;
const retireButtons = new Map(); // by host
let fleet = null; // its last status, or null while there is none

// pollFleet has a loop of its own, because the status is slow without a planner, and the rest of the page must not wait for it.
// For each status the planner asks all hosts, so it pauses longer after a slow answer.
async function pollFleet() {
  const began = Date.now();
  if (options.fleet) await refreshFleet();
  setTimeout(pollFleet, Math.min(5 * fleetInterval, fleetInterval + 20 * (Date.now() - began)));
}

async function refreshFleet() {
  try {
    showFleet(fleet = await get("fleet"));
  } catch (error) {
    fleet = null;
    showVerdict("unknown", "Unknown", `no news of the fleet (${error.message})`);
  }
  showButtons();
}

function showFleet({ planner, paused, settled, reason, hosts, tables, moves, move_count, waits, wait_count }) {
  const isDown = tables?.some(t => t.lost || t.unavailable), state = !planner || isDown ? "down" : settled && !paused ? "healthy" : "degraded";
  showVerdict(state, !planner ? "No planner" : paused ? "Paused" : settled ? "Settled" : "Not settled", listed(reason, planner && `${planner} plans`));
  const count = n => planner ? number(n) : "–";
  showFleetRows(byId("fleet-hosts"), hosts ?? [], h => ({
    cells: [h.id, h.state, count(h.replicas), count(h.leaders)],
    remark: listed(h.silent_for_ns && `no answer for ${duration(h.silent_for_ns / 1e6)}`, h.trouble, h.address, h.zone, h.votes && "votes in the catalog"),
    isTroubled: h.trouble || h.state === "silent" || h.state === "dead",
    buttons: options.allow_changes && h.state !== "retired" ? [retireButton(h.id)] : [],
  }));
  showFleetRows(byId("fleet-tables"), tables ?? [], t => ({
    cells: [t.name, t.state, number(t.shards), planner ? bytes(t.event_bytes) : "–"],
    remark: listed(...["lost", "unavailable", "degraded", "healthy"].map(health => t[health] && `${number(t[health])} ${health}`)),
    isTroubled: t.lost || t.unavailable,
  }));
  showNotes(byId("fleet-moves"), "move", moves ?? [], move_count);
  showNotes(byId("fleet-waits"), "wait", waits ?? [], wait_count);
}

function showVerdict(state, word, rest) {
  byId("fleet").dataset.state = state;
  update(byId("verdict"), make("b", word), make("span", rest && ": " + rest));
}

// update leaves an element alone that has the text already, so that a selection lasts.
function update(element, ...children) {
  if (element.textContent !== children.map(child => child.textContent).join("")) fill(element, ...children);
}

// showFleetRows keeps the rows, so that a button keeps the focus. The remark has a line of its own below the cells.
function showFleetRows(body, items, describe) {
  while (body.rows.length > items.length) body.deleteRow(-1);
  items.map(describe).forEach(({ cells, remark, isTroubled, buttons = [] }, n) => {
    const row = body.rows[n] ?? body.appendChild(make("tr", [...cells.map(() => make("td")), make("td", [make("div", "", "buttons")]), make("td")]));
    row.classList.toggle("troubled", !!isTroubled);
    cells.forEach((words, i) => setText(row.cells[i], words));
    setText(row.lastChild, remark);
    const holder = row.querySelector(".buttons");
    if (holder.children[0] !== buttons[0]) fill(holder, ...buttons);
  });
}

function showNotes(element, noun, notes, count) {
  element.hidden = !count;
  setText(element.querySelector("h2"), `${count > notes.length ? notes.length + " of " : ""}${number(count)} ${noun}${count === 1 ? "" : "s"}`);
  update(element.querySelector("ul"), ...notes.map(({ group, table, shard, from, to, reason }) => {
    const subject = table ? `${table}, shard ${shard}` : group === 1 ? "the catalog" : `group ${group}`;
    const move = from && to ? `from ${from} to ${to}` : to ? `add ${to}` : from && `remove ${from}`;
    return make("li", [make("b", subject), ` · ${listed(move, reason)}`, make("small", table && `group ${group}`)]);
  }));
}

// retireButton waits only for the beginning, because the moves may take hours.
function retireButton(id) {
  const isRetiring = () => fleet?.hosts.some(h => h.id === id && h.state === "retiring");
  return retireButtons.get(id) ?? retireButtons.set(id, button("retire", id, {
    async change(ask) {
      ask(`Retire ${id}? All its replicas move to other hosts, and no host can join under this ID again.`);
      try {
        await post("fleet/retire?timeout=3s&host=" + encodeURIComponent(id));
        return { words: "done. It may be turned off." };
      } catch (error) {
        await refreshFleet();
        if (error.status !== 504 || !isRetiring()) throw error;
        return { words: "has begun. Keep it running until it is retired." };
      }
    },
    obstacle: () => isRetiring() && "It is retiring already.",
  })).get(id);
}

function showFleetOptions() {
  const pause = (name, method, obstacle) => button(name, "", { change: () => request("fleet/pause", { method }).then(refreshFleet), obstacle });
  byId("fleet").hidden = !options.fleet;
  fill(byId("planner"), ...options.fleet && options.allow_changes ? [
    pause("pause", "POST", () => fleet?.paused && "It is paused already."), pause("resume", "DELETE", () => !fleet?.paused && "It is not paused."),
  ] : []);
  if (options.fleet) refreshFleet();
}
