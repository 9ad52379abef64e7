
// ---- The page of a host ----

// takeSample pauses longer after a slow answer, so that an open page takes little of a host that is in trouble.
// The pause alone never makes the data stale.
async function takeSample() {
  const began = Date.now(), [summary, metrics] = await Promise.all(["summary?only=" + byId("only").value, "metrics.json"].map(get));
  const pause = Math.min(staleAfter / 2, pollInterval + 20 * (Date.now() - began));
  return { at: now(), pause, summary, own: summary.status, metrics, commits: metrics.apply_entries.sum, disabled: mapOf(summary.disabled) };
}

function showSample(sample) {
  showHosts(sample);
  showGroups(sample);
  showTransfers(sample);
}

const outage = id => ({ source: id ?? "its host", advice: "The groups may be fine. Open the page of another host, and check this one's process." });

function factsOf({ at, own, summary }) {
  const peers = own.peers ?? [], copies = summary.copies ?? {};
  return listed(
    `as ${own.id} sees it`, `${number(summary.cells.asleep?.length ?? 0)} asleep`, `${1 + peers.filter(p => !p.absent).length} of ${1 + peers.length} hosts answering`,
    copies.one_copy && `${number(copies.one_copy)} with one copy, for up to ${duration(at - Date.parse(copies.one_copy_since))}`,
    !options.allow_changes && "read-only");
}

function drawHistory() {
  Object.assign(view, { begin: now() - 120e3, end: now() });
  drawMap();
  plots.forEach(drawPlot);
}

byId("only").onchange = () => takeSample().then(showGroups, () => {}); // the next poll reports a failure
window.onresize = drawHistory;
startTheme(drawHistory);
poll();
pollFleet();
