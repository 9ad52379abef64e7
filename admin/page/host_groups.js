
// ---- The map of all groups, and the table of the first ones. The numbers of groups are strings ----

const tones = {
  stopped: "term2", unready: "term7", leaderless: "bad", degraded: "candidate", joining: "term0", removed: "faint", awake: "good", asleep: "asleep",
};
const pageOf = group => `groups/${group}/`;
let cells = [], grid = { columns: 1, size: 1 };

function showGroups({ summary }) {
  cells = Object.entries(summary.cells).flatMap(([kind, groups]) => groups.map(group => ({ kind, group })));
  cells.sort((a, b) => a.group.length - b.group.length || (a.group < b.group ? -1 : 1));
  const kinds = Object.keys(tones).filter(kind => summary.cells[kind]);
  fill(byId("legend"), ...kinds.map(kind => tile(`background: var(--${tones[kind]})`, `${number(summary.cells[kind].length)} ${kind}`)));
  setText(byId("listed"), `${summary.rows.length} of ${number(cells.length)} groups, troubled and busy ones first`);
  showRows(byId("rows"), summary.rows, groupCells);
}

// drawMap chooses the largest cells with which the map stays low.
function drawMap() {
  const { canvas, c } = diagram, width = canvas.clientWidth;
  const columns = Math.max(1, Math.floor(width / Math.max(4, Math.min(40, Math.floor(Math.sqrt(width * 280 / cells.length))))));
  const size = Math.floor(width / columns), gap = size > 16 ? 3 : 1;
  grid = { columns, size };
  canvas.style.height = Math.ceil(cells.length / columns) * size + "px";
  fit(diagram);
  Object.assign(c, { font: "12px system-ui, sans-serif", textAlign: "center", textBaseline: "middle" });
  cells.forEach(({ kind, group }, i) => {
    const left = i % columns * size, top = Math.floor(i / columns) * size, side = size - gap;
    c.fillStyle = color[tones[kind]];
    c.fillRect(left, top, side, side);
    if (side < 20 || 8 * group.length > side) return;
    c.fillStyle = kind === "asleep" ? color.ink : kind === "degraded" ? "#1d2430" : color.onTerm;
    c.fillText(group, left + side / 2, top + side / 2 + 1);
  });
}

function cellAt({ offsetX, offsetY }) {
  const column = Math.floor(offsetX / grid.size);
  return column < grid.columns && cells[Math.floor(offsetY / grid.size) * grid.columns + column];
}

diagram.canvas.onmousemove = event => {
  const cell = cellAt(event);
  diagram.canvas.title = cell ? `group ${cell.group}: ${cell.kind}` : "";
  diagram.canvas.style.cursor = cell ? "pointer" : "";
};
diagram.canvas.onclick = event => { if (cellAt(event)) location.assign(pageOf(cellAt(event).group)); };

// showRows keeps the order while the user points at a link or has the focus on one, so that it leads where it did.
// cellsOf returns the words of the columns after the group.
function showRows(body, rows, cellsOf) {
  const isHeld = body.querySelector("a:hover, a:focus"), length = body.parentElement.tHead.rows[0].cells.length - 1, unused = [...rows];
  while (!isHeld && body.rows.length > rows.length) body.deleteRow(-1);
  while (!isHeld && body.rows.length < rows.length) body.append(make("tr", [make("td", [make("a")]), ...Array.from({ length }, () => make("td"))]));
  for (const element of body.rows) {
    const link = element.querySelector("a"), i = isHeld ? unused.findIndex(row => row.group === link.textContent) : 0;
    element.classList.toggle("soft", i < 0);
    if (i < 0) continue;
    const [row] = unused.splice(i, 1); // a group may have several rows
    link.href = pageOf(row.group);
    setText(link, row.group);
    cellsOf(row, element).forEach((words, n) => setText(element.cells[n + 1], words));
  }
}

function groupCells(g, element) {
  const kind = g.state !== "healthy" ? g.state : g.asleep ? "asleep" : "awake";
  element.style.setProperty("--tone", `var(--${tones[kind]})`);
  const rates = [g.entries_per_second, g.reads_per_second].map(n => g.term ? number(n) : "–");
  const voters = g.voters?.map(id => id === g.witness ? id + "\u00a0(witness)" : id).join(" ") ?? "–";
  const reason = listed(g.reason, g.one_copy_since && `one copy for ${duration(now() - Date.parse(g.one_copy_since))}`, g.retention_lost && "retained entries are lost");
  return [kind, g.leader || "–", voters, bytes(g.snapshot_bytes + g.log_bytes), ...rates, reason];
}

const typedGroup = () => byId("open").elements.group.value.replace(/[\s,]/g, "").replace(/^0+(?=\d)/, "");

// replicaButtons act on this host's replica of the group whose number is typed.
function replicaButtons() {
  const act = (name, send, question) => button(name, "", {
    change: () => !question || ask(`Group ${typedGroup()}: ${question}`) ? send("groups/" + typedGroup()).then(() => {}) : { words: "cancelled" },
    obstacle: () => !cells.some(cell => cell.group === typedGroup()) && "Type the number of a group that this host has.",
  });
  return [
    act("stop replica", path => post(path + "/stop"), "stop its replica on this host? The group then has one member fewer that runs."),
    act("start replica", path => post(path + "/start")),
    act("delete replica", path => request(path, { method: "DELETE" }), "delete its replica on this host, with its log and its snapshots?"),
  ];
}

byId("open").oninput = () => showButtons();
byId("only").append(...Object.keys(tones).map(kind => make("option", kind)));
byId("open").onsubmit = event => {
  event.preventDefault();
  const group = typedGroup();
  if (cells.some(cell => cell.group === group)) location.assign(pageOf(group));
  else notify("", `This host has no replica of group ${group}.`, "failed");
};
