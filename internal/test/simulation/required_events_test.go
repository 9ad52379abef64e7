package simulation

// requiredEvents must all occur within a hundred runs, so only the full run checks them.
// A simulation that never reaches a case proves nothing about it.
var requiredEvents = []string{
	"become leader", "become follower", "ask for pre-votes", "start election", "grant vote", "refuse vote",
	"give up on leader", "leaders that were seen to end", "running leaders reported gone",
	"replace entries", "reject entries", "probe follower", "step down",
	"crashes", "starts", "power cut, lose", "power cut, keep", "power cut, tear", "power cut, scatter", "writes cut short", "writes lost",
	"suffixes truncated", "reads for followers", "nodes that stopped by themselves", "nodes that were stopped",
	"writes that hung", "wait for a leader again",
	"messages cut off", "messages lost", "messages doubled", "streams broken",
	"operations done", "operations refused", "operations unknown", "operations tried again", "nodes kept away",
	"snapshots taken", "snapshots on demand", "snapshots restored", "send snapshot", "snapshot arrived", "install snapshot",
	"chunks stored", "snapshots damaged", "snapshots fallen back from",
	"enter configuration", "join cluster", "changes made", "changes refused", "changes of unknown outcome",
	"learners added", "voters added", "learners promoted", "voters demoted", "members removed", "leaders removed",
	"joint changes", "members that were all replaced", "removed nodes that ended", "crashes in a joint phase", "snapshots in a joint phase",
	"hand over leadership", "leadership handed over", "leadership not handed over", "keep leadership", "disks lost",
	"reads, linearizable", "reads, confirmed", "reads, local", "reads of what was written", "reads of bounded staleness",
	"reads on learners", "reads on followers", "reads on leaders", "reads by a lease", "reads refused", "reads given up",
	"commands forwarded", "forwarded commands done",
	"lists of commands answered", "outcomes sent in several messages",
	"lists given up by their leader",
	"commands of jobs done", "commands of jobs refused", "retries of jobs refused", "commands of jobs refused by a node that leads again",
	"forwarded attempts without an answer",
	"entries that were seen to move",
	"questions about slow calls",
	"sessions opened", "sessions closed", "sessions expired",
	"commands in sessions done", "commands in sessions unknown", "commands in sessions refused",
	"retries in sessions", "retries found executed", "late copies of commands in sessions", "replies dropped",
	"founding members that came back with an empty disk", "clusters that moved", "members that moved", "members that compact at different times",
	"state machines synced", "state machines resumed", "recoveries", "outcomes found committed", "outcomes found lost",
	"logs corrupted", "snapshots corrupted", "scrubs that found nothing", "scrubs that found damage", "damage found at a start",
	"disks set aside", "state machines that outlived their log", "storage repaired", "backups checked",
	"backups restored", "comparisons that agreed", "states that diverged", "diverged members named", "diverged members that all had to name",
	"turns in which a snapshot was withheld", "calls that a diverged member refused",
	"waits for room", "waits for room given up", "commands given up in the queue", "errors of state machines returned", "commands applied singly",
	"reads without a turn", "reads that shared a group", "statuses checked", "calls on stopped nodes",
	"resolutions checked", "resolutions given up", "resolutions that came too late",
	"bootstrap cluster", "members ensured", "members replaced", "new disks at new addresses", "nodes that were added before they ran", "copies checked",
	"calls of Found with a majority that succeeded", "calls of Found that succeeded", "calls of Found that failed", "waiting nodes wiped", "timeouts do not fit", "values of forwarded commands",
	"foundings after faults of a disk", "foundings over a bad network",
	"requests that Admit granted", "requests that Admit refused",
	"slow answers of Admit or of a check of the files", "nodes that left their disk with consent",
	"restores done", "restores refused", "backups that replaced a state", "restores that were disturbed",
	"disks filled", "quotas used up", "inodes used up", "disk is full", "disk has space", "drop older snapshot", "commands refused for lack of room", "snapshots that found no room",
	"reads amid a restore", "nodes updated",
	"witnesses added", "send stub", "compactions of witnesses checked", "calls that a witness refused",
	"pieces of feeds checked", "repeats that a feed left out", "readers that cancelled", "readers that met a compaction", "readers that caught up",
	"retentions recorded", "retentions that came too late", "give up retention",
}

// requiredRareEvents must all occur within a thousand runs.
var requiredRareEvents = []string{
	"jobs that hung", "last batches corrupted", "writes torn", "transfers interrupted", "transfers resumed", "snapshots cut short", "snapshots that could not be taken", "no snapshot taken",
	"members without their disk removed", "ids that came back with an empty disk",
	"removed nodes that were added again", "newcomers that could not follow",
	"members that learned of their other disk", "members with a new id", "changes that left one voter, which restarted at once",
	"acknowledged commands that were lost", "addresses that led to another cluster",
	"readers of lost entries that started over",
	"backups restored again", "backups restored after a recovery", "entries of another history found lost", "sessions of another history expired",
	"moves of damaged files cut short", "durable states ahead of a new log", "corruption that compaction removed",
	"commands refused within a list", "large commands done", "transactions that failed", "restores that failed", "captures that failed", "bad starts refused",
	"cannot restore snapshot", "cannot send snapshot", "cannot store snapshot", "entries that a stream had no room for",
	"founders that lost their disks and heard from a survivor", "removed founders that came back with their old Peers", "remove dead member",
	"restores after the faults", "restores unknown", "restores given up", "states that a check refused",
	"starts on a full disk", "reads refused for lack of room", "writes that waited for room",
	"partial states resumed with an index", "partial states resumed without an index", "restores that a power cut made partial again",
	"restores that met a read error", "recoveries cut short", "nodes stopped over their damage",
	"nodes stopped before a backup was staged", "restores refused amid an update", "wrong states that an operator accepted",
	"ids that came back as the other kind", "retentions lost to a rescue",
	"repeats from before a restart that a feed left out", "readers that went on behind a snapshot",
	"retentions inherited", "defer snapshot", "pieces of feeds from before a leader's snapshot",
	"first starts after a recovery that failed", "recoveries that did without their snapshots", "recoveries that needed their snapshots back",
	"tagged names of sessions checked", "changes around a diverged only voter",
}

// requiredHostEvents must all occur within a hundred runs of hosts.
var requiredHostEvents = []string{
	"bootstrap cluster", "become leader", "operations done", "commands in sessions done", "forwarded commands done", "reads, confirmed",
	"messages cut off", "messages lost", "messages doubled", "streams broken", "requests replayed", "hosts that moved",
	"hosts that crashed", "hosts that stopped", "hosts that crashed while starting", "hosts whose log failed", "writes cut short",
	"power cut, lose", "power cut, keep", "power cut, tear", "power cut, scatter", "crashes at a file operation",
	"writes of several groups", "writes that only cleaned", "logs that were cleaned", "logs that were too long", "suffixes truncated",
	"disks filled", "disk is full", "disk has space", "waits for room",
	"hosts wiped", "replicas opened by a heartbeat", "wiped replicas that healed", "requests that Admit granted", "requests that Admit refused",
	"records corrupted", "logs rewritten", "hosts started on damaged records", "starts refused over damaged records",
	"replicas created", "calls of Create that found a replica", "replicas that Open refused", "replicas deleted", "deletions cut short",
	"replicas opened by a question", "voters added", "members removed", "removed nodes that ended",
	"snapshots taken", "install snapshot", "turns without a slot to write", "turns without a slot to send", "turns without a slot to receive",
	"groups that committed beside a noisy one", "budgets found returned", "state machines resumed", "plain nodes beside hosts", "hosts inspected",
	"drain", "links that ended", "links that returned", "sleepers that woke amid faults", "leaders that fell asleep with a lease",
	"comparisons that agreed", "states that diverged",
	"restores done", "restores refused", "backups that replaced a state", "restores that were disturbed", "reads amid a restore",
	"replicas that were slow to open", "hosts started without their directory", "founders that asked before Open",
	"witnesses added", "send stub", "compactions of witnesses checked", "calls that a witness refused",
	"pieces of feeds checked", "repeats that a feed left out", "readers that cancelled", "readers that met a compaction", "readers that caught up",
	"retentions recorded", "retentions that came too late", "give up retention",
}

// requiredRareHostEvents must all occur within a thousand.
var requiredRareHostEvents = []string{
	"jobs that hung", "leaders of a twin refused", "replicas damaged that no group could spare", "recoveries refused over a damaged log",
	"replicas or deletions that damaged records hid", "remove dead member",
	"replicas refused over MaxGroups", "newcomers that could not follow", "requests refused over a budget", "transactions that failed",
	"snapshots corrupted", "damage found at a start", "nodes that left their disk with consent", "snapshots that found no room",
	"crashes while cleaning", "commands refused for lack of room", "writes of a busy host", "leaders of another cluster refused",
	"calls during a deletion", "sole founders refused over a tombstone", "logs corrupted", "disks set aside", "storage repaired",
	"writes that waited for room", "nodes adopted", "adoptions cut short", "starts refused over groups without their log", "starts refused over the directory of another host",
	"leaders that fell asleep without a member", "replicas refused over a drain", "sleeping leaders that crashed", "sleeping leaders that froze",
	"sleeping leaders that stopped", "sleeping leaders that heard nothing", "sleeping leaders that were not heard", "sleeping leaders that were drained",
	"turns in a shortage of room",
	"diverged members named", "diverged members that all had to name", "nodes that stopped over divergence",
	"restores after the faults", "restores unknown", "restores given up", "states that a check refused",
	"partial states resumed with an index", "partial states resumed without an index", "restores that a power cut made partial again",
	"restores that met a read error",
	"recoveries", "recoveries cut short", "voters added after a recovery", "acknowledged commands that were lost",
	"replicas that got their directory back", "durable states that outlasted a start without the directory", "old states discarded after an admission",
	"old states that Open did not discard", "hosts started from an older copy", "older copies noticed that had several members", "sole founders wiped beside a slow Open",
	"calls of Found that succeeded", "calls of Found that failed", "older copies with a state ahead of its log", "starts refused over nodes among its groups",
	"newcomers that found out that their addition failed", "older copies of lone replicas", "readers of lost entries that started over",
	"sets of one host", "hosts too incomplete for a backup", "backups asked of a wiped host",
	"groups restored from a set", "groups restored beside a newer state", "groups restored amid the faults", "restores of a host cut short",
}

// requiredRareSharedEvents must all occur within a thousand runs of either kind.
var requiredRareSharedEvents = []string{
	"witnesses that led", "second witnesses refused", "witnesses removed for a restore", "commands refused by a full witness",
	"witnesses that were filled", "demotions that relieved a witness", "leaders lost beside a full witness",
	"retentions lost to a snapshot", "retentions lost to a restore", "retentions lost to a lack of space", "processes that ended amid a trial",
}

// wardEvents must all occur within a thousand runs of either kind.
func wardEvents() []string {
	events := []string{
		"majorities that served beside sick members", "sick leaders replaced", "illnesses that readiness showed", "link is unfit",
		"members stopped after all were ready", "members that missed their removal and found out",
		"catch-ups under load", "catch-ups that held more than the usual log", "chunks of streams", "syncs that lagged",
		"streams that wrote ahead", "backups that were checked",
	}
	for _, ill := range illnesses {
		events = append(events, ill.name)
	}
	return events
}
