
// ---- The table of the snapshots that this host sends, receives and restores ----

function showTransfers({ summary: { transfers = [], transfer_count: count = 0 } }) {
  byId("moves").hidden = !count;
  const shown = count > transfers.length ? `${transfers.length} of ` : "";
  setText(byId("moving"), count === 1 ? "1 snapshot transfer" : `${shown}${number(count)} snapshot transfers, running ones first`);
  showRows(byId("transfers"), transfers, transferCells, () => [count > transfers.length ? "not among these" : "has ended"]);
}

function transferCells(t) {
  const part = { send: `sends to ${t.peer}`, receive: `receives from ${t.peer}`, restore: "restores" }[t.direction];
  return [part, t.index ? progressText(t) : "–", waitText(t.waits_for ?? "–")];
}
