package raft

// Retention is what a node stores for the readers of its log. The zero value retains nothing.
//
// The log does not show which commands of sessions the state machine has executed, and a start does not apply the entries
// before its snapshot again. So that is stored too. Package feed encodes it.
type Retention struct {
	From        Index
	IsInherited bool // no caller has set From, so it follows that of the leader

	Lost      Index // the last entry about which it cannot be found out
	KnownUpTo Index
	Repeats   []byte // the commands up to there that were not executed

	Idle IdleEntries // at the end of the last snapshot that has replaced the log
}

// Retained is what a leader keeps for readers, as it tells a follower that gets a snapshot. The zero value is nothing.
type Retained struct {
	Base EntryID // the follower can have the entries after this one, which is committed
	Retention
}

// RetainedIn returns that part of a chunk, which is not public.
func RetainedIn(m *InstallSnapshot) *Retained { return &m.retained }

// ForFollower is what a leader says about retained entries whenever it sends entries.
type ForFollower struct {
	RetainedFrom Index // its own index, or 0
	IsAwaited    bool  // the follower lags, and commits wait for it
}

// ForFollowerIn returns that part of a message, which is not public either.
func ForFollowerIn(m *AppendEntries) *ForFollower { return &m.forFollower }

// IdleEntries are entries without a command, so that no reader misses them. The zero value has none.
type IdleEntries struct {
	After EntryID
	Last  Index
}

// LastMissed returns the last entry that a reader may miss in a log that is compacted up to an entry.
func (e IdleEntries) LastMissed(compacted EntryID) EntryID {
	if e.After.Index < compacted.Index && compacted.Index <= e.Last {
		return e.After
	}
	return compacted
}

func (e *IdleEntries) fields(c *codec) {
	e.After.fields(c)
	number(c, &e.Last)
}

func (id *EntryID) fields(c *codec) {
	number(c, &id.Index)
	number(c, &id.Term)
}

func (r *Retention) fields(c *codec) {
	number(c, &r.From)
	number(c, &r.Lost)
	number(c, &r.KnownUpTo)
	c.bytes(&r.Repeats)
}
