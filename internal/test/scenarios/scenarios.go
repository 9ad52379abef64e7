// Package scenarios lists bugs that Raft implementations have had, or that their authors fear. Tests, scripts and mutants
// cite a scenario by its id.
//
// Package conventions checks that every cited id exists, and that every id has a test or a script.
package scenarios

// Rules maps the id of each scenario to the rule that must hold. Gaps in the numbering are not missing tests.
var Rules = map[string]string{
	// The test rig of package driver checks these after every step, and G10 when a test asks for it.
	"G1":  "A term has at most one leader.",
	"G2":  "Logs that share an entry's index and term are identical up to that entry.",
	"G3":  "A committed entry never changes, on any node.",
	"G4":  "A leader has every entry that was committed in an earlier term.",
	"G5":  "All state machines receive the same commands in the same order, each once.",
	"G6":  "The term and the commit index never decrease, and a node votes once per term, even across restarts.",
	"G8":  "No message is sent before what it promises is on disk.",
	"G10": "Once the faults end there is one leader, a new command succeeds, and the members converge.",

	// Elections.
	"E1":  "A vote is durable before it is sent.",
	"E3":  "A crash never leaves a term with the vote of another term.",
	"E5":  "A node keeps its vote for the whole term.",
	"E7":  "A vote from an earlier term does not count.",
	"E9":  "A vote that arrives several times counts once.",
	"E10": "Logs are compared by their last term, and by length only if those terms are equal.",
	"E11": "A heartbeat response with a later term deposes the leader, and does not count as contact.",
	"E13": "A refused candidate does not reset the voter's election timer.",
	"E14": "A leader that is asked to campaign keeps leading in the same term.",
	"E15": "The heartbeat interval must be below the election timeout, and a leader with a majority refuses pre-votes.",
	"E16": "When the leader's process exits, the survivors elect another at once, without splitting the vote.",
	"E17": "A broken connection deposes no leader: each voter needs its own evidence of an exit, and none counts if leases are used.",

	// Pre-vote and partial connectivity.
	"P1": "If some nodes cannot reach each other, one stable leader emerges, and terms barely grow.",
	"P2": "A node that returns from a partition has not raised its term, and deposes no leader.",
	"P3": "A node in an old term whose vote is needed catches up, and a leader is elected.",
	"P5": "A leader that hears no node, or that no node hears, steps down and is replaced.",
	"P6": "A new member does not count as silent until a timeout after its addition.",

	// Log replication.
	"L1":  "Only a conflict truncates the log, never a late entry that matches.",
	"L2":  "A follower commits only entries that it has compared with the leader's log.",
	"L3":  "A follower acknowledges only entries that it has compared with the leader's log.",
	"L6":  "Conflicting logs converge in about one round per conflicting term.",
	"L7":  "Late entries for a committed or compacted part of the log change nothing.",
	"L8":  "A leader sends no entries without the correct previous entry, and stops if it cannot read its log.",
	"L10": "A leader sends no batch with a gap, and a follower refuses one.",
	"L12": "A message that reaches the wrong node is refused, and changes nothing.",
	"L13": "A stale tail that a deposed leader left on a follower is replaced, and never acknowledged.",

	// Commitment.
	"C1": "Counting replicas commits only an entry of the leader's term (figure 8 of the paper).",
	"C2": "Committing an entry of the leader's term commits all earlier entries.",
	"C3": "A follower keeps its commit index if the leader's is lower.",
	"C4": "A leader counts itself only after its own write has finished.",
	"C6": "Only voters count towards a commit.",

	// Snapshots.
	"S1":  "A crash while a snapshot replaces the log leaves the complete old state or the complete new one.",
	"S2":  "A node that has more than a late snapshot covers responds with what it has, and changes nothing.",
	"S5":  "If a snapshot covers some late entries, the others are appended once, and none is applied twice.",
	"S7":  "The term of a snapshot never lowers the current term, even after a restart.",
	"S8":  "A follower catches up with at most one transfer, also at the snapshot's last entry or with an empty log on either side.",
	"S11": "A starting node finds the newest complete snapshot among other files, and removes partial ones.",
	"S12": "If the newest snapshot is damaged, a node starts from the previous one and a log without a gap, or refuses to start.",
	"S15": "A transfer finishes although either end restarts or the leader changes.",
	"S16": "If a follower catches up from another snapshot during a transfer, the leader continues with its log.",
	"S17": "A node neither campaigns nor votes until the snapshot that replaces its log is durable.",
	"S18": "Entries after a received snapshot stay if they follow from it, and are removed if they conflict.",

	// Disks.
	"D1":  "After a failed sync the node stops, and never retries the write.",
	"D2":  "A torn last write loses nothing that was synced earlier.",
	"D4":  "A node whose log file has shrunk refuses to start, and changes nothing.",
	"D5":  "The name of a new or renamed file is durable before it is relied on.",
	"D6":  "After a crash while the storage is created, the next start continues or starts over.",
	"D9":  "A crash while the next log file is created loses nothing, even with entries as large as a file.",
	"D10": "A node with a full disk refuses entries clearly before a write fails, serves reads, and continues once there is space.",
	"D11": "A damaged length on disk causes an error, and no large allocation.",
	"D13": "Short reads and writes are continued.",
	"D15": "A leader whose disk hangs steps down, but not after a short stall.",
	"D16": "Everything that was acknowledged survives a power cut of all nodes at once.",
	"D17": "A leader stops at corrupt bytes in its log, and no follower stores them.",
	"D18": "A second process is refused a directory at once, and a lock does not outlive its holder.",
	"D30": "A repair moves no files until a majority without the node has the log and the leader is intact, and applies nothing twice.",
	"D31": "Members compare checksums at the same index, and only a majority can declare a member diverged.",

	// Wrong, wiped and hostile peers.
	"W1": "A node that returns under its old id with an empty disk neither votes nor counts.",
	"W3": "A node of another cluster is refused, both clusters keep working, and at most one line per minute is logged.",
	"W4": "Malformed or trickling bytes close the connection, without a panic or a large allocation.",
	"W6": "A commit index beyond the log is limited to the verified entries, and a node that has lost data stops and says why.",
	"W7": "A recreated replica votes only once a leader has added it, and no group bootstraps while an initial member's disk shows that it has existed.",
	"W8": "Whatever fails, a sleeping group has a leader exactly where a majority is, without any caller, and no read is stale.",
	"W9": "A rolling update that trusts the readiness of a wiped host costs no group its majority.",

	// Network.
	"N1":  "Heartbeats overtake bulk data.",
	"N2":  "A connection that dies silently is replaced, and replication resumes within three seconds.",
	"N3":  "A slow or dead peer takes bounded memory, and delays no other peer.",
	"N4":  "A hanging dial delays no other peer, and contact resumes about a second after the network recovers.",
	"N6":  "Calls to a peer that accepts connections and never responds time out, and nothing else is affected.",
	"N8":  "Reconnecting leaks no goroutine or file.",
	"N10": "Late frames of a replaced connection do no harm, and nothing is sent again.",
	"N11": "Commands and snapshots pass every link within the stated limits, in about the time that their bytes need.",
	"N12": "A forwarded command ends as it would on the leader, however slow it is, and however large its response.",

	// Calls and lifecycle.
	"A1":  "A command that is reported as not accepted is never applied; one that may still apply is reported as unknown.",
	"A2":  "Every call returns promptly when leadership is lost or the node stops.",
	"A3":  "A state machine that panics or exits its goroutine stops the node with that cause, but an error from Apply is a result.",
	"A5":  "A call before Run, or during or after Stop, waits for Run or returns a documented error at once.",
	"A6":  "Starting and stopping leaks no goroutine or file.",
	"A7":  "A slow leadership watcher delays nothing, and sees the latest change.",
	"A8":  "A caller whose entry is replaced gets an unknown outcome, never the other entry's result.",
	"A11": "A missing leader, an oversized command and a full queue each give a distinct error, at the latest when the context ends.",

	// Reads and leases.
	"R1":  "A new leader commits an entry of its term before it answers reads.",
	"R2":  "All reads on a deposed leader fail.",
	"R3":  "Only a round of heartbeats that began after a read confirms it, and many reads may share that round.",
	"R6":  "A confirmed read waits until the state machine has reached its index.",
	"R7":  "The number of waiting reads is bounded, and unconfirmed reads leak nothing.",
	"LS1": "A lease starts when the heartbeats were sent, not when the responses arrive.",
	"LS2": "A leader reads the clock when it answers a read, so a pause cannot extend its lease.",
	"LS5": "Followers refuse votes for longer than a lease lasts, by the bound on clock drift.",
	"LS6": "Nothing is measured by the wall clock, which may jump.",

	// Client sessions.
	"CS1": "A repeated command is executed once, and every reply equals the first.",
	"CS2": "A node that restores a snapshot still recognizes repeated commands, and gives the same replies.",
	"CS3": "What members forget about clients depends on the log alone, not on clocks or settings.",
	"CS4": "A command of an expired session fails with a distinct error, and is not executed.",

	// Load.
	"F1": "A paused leader costs at most one election, and learns of it before it answers any caller.",
	"F2": "A slow Apply holds proposals back, and does not change the leader.",
	"F4": "One slow follower does not slow the majority.",
	"F5": "Memory that the log cache evicts is freed, and no small slice keeps it.",
	"F6": "After all nodes were paused together, a leader is elected soon, and terms barely grow.",
	"F7": "Taking a snapshot delays nothing, and causes no election.",

	// Membership changes.
	"M1":  "A new leader commits an entry of its term before it changes the members.",
	"M2":  "A member that was removed while it was away changes neither the term nor the leader.",
	"M3":  "A configuration is dropped with its overwritten entry, and a restart does not bring it back.",
	"M4":  "A learner grants votes by term and log, because it may have missed its promotion.",
	"M5":  "A leader that removes itself does not count itself, may campaign until that commits, then notifies all, hands over and stops.",
	"M6":  "In a joint configuration, elections, commits and the quorum check need a majority of each half.",
	"M10": "Removing a voter at once commits the entries that a majority of the remaining voters has.",
	"M11": "A new member is a learner until it follows the leader, and is removed if it does not.",
	"M13": "A change that changes nothing is refused, and does not block the next.",
	"M14": "Of two concurrent changes one is refused with a distinct error, and they never mix.",
	"M16": "Learners stay and receive entries when the voters change.",

	// Leadership transfer.
	"T1": "After a failed transfer the leader resumes within an election timeout, and nothing is lost.",
	"T3": "Once a leader asks a successor to campaign, it has no lease for the rest of the term.",
	"T4": "A transfer to a non-voter, to the leader itself or from a past term fails or does nothing, and service does not pause.",
	"T5": "A leader asks only a successor that has all entries, whose vote requests then wait for its disk.",

	// Half-alive members.
	"H1": "A healthy majority replaces a leader that sends heartbeats but cannot commit, apply or be called.",
	"H2": "The leader stays if all members are equally slow, or while a large command travels.",
	"H3": "A member that hears its leader is not ready if it cannot call a peer, or gets no entries.",
	"H4": "A member that is away during its removal, addition or repair needs no operator.",
	"H5": "Blocked groups or a sick peer leave the other groups of a host a share of every resource.",
	"H6": "Neither a preference nor a cancelled call holds up an operation, even beside a member that keeps failing.",

	// Witnesses.
	"X1": "A witness that alone has the newest entries leads until a data member has them.",
	"X2": "A data member refuses a witness's empty state and its directory.",
	"X3": "A witness compacts only up to a floor that its log records.",
	"X4": "A stub needs no floor, and does not replace a log that has the stub's entry.",
	"X5": "A full witness blocks only commands, not a no-op or a demotion.",
	"X6": "A change of the voters waits until the new data quorum has the entries, also under load.",

	// The feed.
	"Y1": "A reader gets the same commands as the state machine, also after a restart.",
	"Y2": "A reader that would miss commands gets an error, and no write waits for a reader.",
	"Y3": "Retained entries outlast snapshots, restarts and moves, but are dropped before a full disk refuses commands.",

	// Versions.
	"V1": "Unknown fields, kinds and numbers of a later version are skipped or refused cleanly, and golden files pin the encoding.",
}
