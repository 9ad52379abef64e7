
// ---- The map of all groups, and the table of the first ones. The numbers of groups are strings ----

const tones = {
  stopped: "term2", unready: "term7", leaderless: "bad", degraded: "candidate", joining: "term0", removed: "soft", awake: "good", asleep: "asleep",
};
const pageOf = group => `groups/${group}/`;
let cells = [], grid = { columns: 1, size: 1 }, pointer = null; // the last move of the mouse over the map

function showGroups({ summary }) {
  cells = Object.entries(summary.cells).flatMap(([kind, groups]) => groups.map(group => ({ kind, group })));
  cells.sort((a, b) => a.group.length - b.group.length || (a.group < b.group ? -1 : 1));
  const kinds = Object.keys(tones).filter(kind => summary.cells[kind]);
  fill(byId("legend"), ...kinds.map(kind => tile(`background: var(--${tones[kind]})`, `${number(summary.cells[kind].length)} ${kind}`)));
  setText(byId("listed"), `${summary.rows.length} of ${number(cells.length)} groups, troubled and busy ones first`);
  showRows(byId("rows"), summary.rows, groupCells, unlistedCells);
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
    c.fillStyle = kind === "asleep" ? color.ink : kind === "degraded" ? color.onCandidate : color.onTerm;
    c.fillText(group, left + side / 2, top + side / 2 + 1);
  });
  showPointedCell();
}

function cellAt({ offsetX, offsetY }) {
  const column = Math.floor(offsetX / grid.size);
  return column < grid.columns && cells[Math.floor(offsetY / grid.size) * grid.columns + column];
}

function showPointedCell() {
  const cell = pointer && cellAt(pointer);
  diagram.canvas.title = cell ? `group ${cell.group}: ${cell.kind}` : "";
  diagram.canvas.style.cursor = cell ? "pointer" : "";
}

diagram.canvas.onmousemove = ({ offsetX, offsetY }) => {
  pointer = { offsetX, offsetY };
  showPointedCell();
};
diagram.canvas.onclick = event => { if (cellAt(event)) location.assign(pageOf(cellAt(event).group)); };

// showRows keeps a group in its row while the user points at its link or has the focus on it, so that the link leads where it did.
// cellsOf returns the words of the columns after the group, and cellsWithout those for a kept group that rows lacks.
function showRows(body, rows, cellsOf, cellsWithout) {
  const length = body.parentElement.tHead.rows[0].cells.length - 1, rest = [...rows], free = [];
  const show = (element, words) => { for (let n = 0; n < length; n++) setText(element.cells[n + 1], words[n] ?? ""); };
  for (const element of body.rows) {
    const group = element.querySelector("a:hover, a:focus")?.textContent, i = rest.findIndex(row => row.group === group);
    if (group) show(element, i < 0 ? cellsWithout(group, element) : cellsOf(rest.splice(i, 1)[0], element));
    else free.push(element);
  }
  for (const element of free.splice(rest.length)) element.remove();
  rest.forEach((row, n) => {
    const element = free[n] ?? body.appendChild(make("tr", [make("td", [make("a")]), ...Array.from({ length }, () => make("td"))]));
    element.querySelector("a").href = pageOf(row.group);
    setText(element.querySelector("a"), row.group);
    show(element, cellsOf(row, element));
  });
}

function kindCell(kind, element) {
  element.style.setProperty("--tone", `var(--${tones[kind]})`);
  return kind;
}

const unlistedCells = (group, element) => [kindCell(cells.find(cell => cell.group === group)?.kind ?? "deleted", element)];

function groupCells(g, element) {
  const kind = kindCell(g.state !== "healthy" ? g.state : g.asleep ? "asleep" : "awake", element);
  const rates = [g.entries_per_second, g.reads_per_second].map(n => g.term ? number(n) : "–");
  const voters = g.voters?.map(id => id === g.witness ? id + "\u00a0(witness)" : id).join(" ") ?? "–";
  const reason = listed(g.reason, g.one_copy_since && `one copy for ${duration(now() - Date.parse(g.one_copy_since))}`, g.retention_lost && "retained entries are lost");
  return [kind, g.leader || "–", voters, g.size_bytes ? bytes(g.size_bytes) : "unknown", ...rates, reason];
}

const typedGroup = () => byId("open").elements.group.value.replace(/[\s,]/g, "").replace(/^0+(?=\d)/, "");

// replicaButtons act on this host's replica of the group whose number is typed.
function replicaButtons() {
  const act = (name, change) => button(name, "", {
    change, group: typedGroup, obstacle: () => !cells.some(cell => cell.group === typedGroup()) && "Type the number of a group that this host has.",
  });
  const risk = "The group stops unless a majority of its voters runs elsewhere.";
  return [
    act("stop replica", (ask, group) => {
      ask(`Stop its replica on ${latest.own.id}? ${risk}`);
      return post(`groups/${group}/stop`);
    }),
    act("start replica", (_, group) => post(`groups/${group}/start`)),
    act("delete replica", async (ask, group) => {
      const { id } = latest.own;
      ask(`Delete its replica on ${id}, with its log and its snapshots? It does not return by itself. ${risk} Data that no other member has is lost.`);
      await request("groups/" + group, { method: "DELETE" });
      return { words: `done. If it is still a member, add ${id} to the group again or remove it, on the group's page of another host.` };
    }),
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
