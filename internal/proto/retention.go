package raft

// Retention is what a node stores for Node.RetainLog. The zero value retains nothing.
//
// The log does not show which commands of sessions the state machine has executed, and a start does not apply the entries
// before its snapshot again. So that is stored too. Package feed encodes it.
type Retention struct {
	From Index

	Lost      Index // the last entry about which it cannot be found out
	KnownUpTo Index
	Repeats   []byte // the commands up to there that were not executed
}

func (r *Retention) fields(c *codec) {
	number(c, &r.From)
	number(c, &r.Lost)
	number(c, &r.KnownUpTo)
	c.bytes(&r.Repeats)
}
