
// ---- Downloading a backup ----

// The handler refuses these backups with a code, unless the request has the flag of that name.
const backupRisks = new Map([
  ["diverged", "has a state that differs from that of other members"],
  ["stale", "is not up to date with the leader, so acknowledged writes may be missing"],
]);

// requestBackup asks the user before it accepts a risk.
async function requestBackup(ask, flags = []) {
  try {
    return { flags, response: await post("backup?" + flags.map(flag => flag + "=true").join("&")) };
  } catch (error) {
    if (!backupRisks.has(error.code) || flags.includes(error.code)) throw error;
    ask(`${latest.own?.id ?? "This node"} ${backupRisks.get(error.code)}. Use the page of another member.\n\nTake the backup from this one anyway?`);
    return requestBackup(ask, [...flags, error.code]);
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

async function downloadBackup(ask) {
  const { flags, response } = await requestBackup(ask), header = name => response.headers.get(name) ?? "";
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
