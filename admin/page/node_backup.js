
// ---- Downloading a backup ----

// The handler refuses these backups unless the request has the flag. Its error names the flag.
const backupRisks = [
  { flag: "diverged", status: 409, problem: "has a state that differs from that of other members" },
  { flag: "stale", status: 503, problem: "is not up to date with the leader, so acknowledged writes may be missing" },
];

// requestBackup asks the user before it accepts a risk.
async function requestBackup(flags = []) {
  try {
    return { flags, response: await post("backup?" + flags.map(flag => flag + "=true").join("&")) };
  } catch (error) {
    const risk = backupRisks.find(r => r.status === error.status && error.message.includes(r.flag + "=true") && !flags.includes(r.flag));
    if (!risk) throw error;
    const advice = `${latest.own?.id ?? "This node"} ${risk.problem}. Use the page of another member.`;
    if (!ask(`${advice}\n\nTake the backup from this one anyway?`)) throw new Error("nothing was saved. " + advice);
    return requestBackup([...flags, risk.flag]);
  }
}

// isComplete walks the parts of a backup to the last one. Package internal/store/backup defines the format.
// A proxy can make a truncated response look complete.
async function isComplete(blob) {
  const headBytes = 12, kindEnd = 3;
  if (await blob.slice(0, 8).text() !== "raft.bak") return false;
  for (let at = headBytes; at + headBytes <= blob.size;) {
    const head = new DataView(await blob.slice(at, at + headBytes).arrayBuffer());
    at += headBytes + head.getUint32(4);
    if (head.getUint32(0) === kindEnd) return at === blob.size;
  }
  return false;
}

function saveFile(blob, name) {
  const link = make("a");
  link.href = URL.createObjectURL(blob);
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60e3);
}

async function downloadBackup() {
  const { flags, response } = await requestBackup(), header = name => response.headers.get(name) ?? "";
  const node = decodeURIComponent(header("Raft-Node")) || "this node", blob = await response.blob().catch(() => null);
  if (!blob || !await isComplete(blob)) throw new Error(`the download from ${node} was interrupted, and nothing was saved. Try again, or use raftctl backup.`);
  const name = /filename="?([^";]+)/.exec(header("Content-Disposition"))?.[1] ?? "raft.backup";
  saveFile(blob, name);
  const warnings = [];
  if (flags.includes("diverged")) warnings.push("Its state differs from that of other members.");
  if (header("Raft-Current") !== "true") {
    const reason = header("Raft-Has-Leader") === "false" ? "knows no leader" : "is not known to be up to date";
    warnings.push(`It may be old: ${node} ${reason}, so acknowledged writes may be missing.`);
  }
  const verdict = warnings.join(" ") || "It has every write that was acknowledged before you asked.";
  return { words: `${name}, ${bytes(blob.size)} from ${node}. ${verdict}`, tone: warnings.length ? "warning" : "done" };
}
