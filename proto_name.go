package raft

// naming is the Config.Cluster and the Config.Address with which a disk was last used. The address is
// empty if that is not known: releases up to 0.2.0 record neither.
type naming struct{ cluster, address string }

func (n naming) isKnown() bool { return n.address != "" }

// isCopyOf reports whether both have changed since the last use.
func (n naming) isCopyOf(last naming) bool {
	return last.isKnown() && last.cluster != n.cluster && last.address != n.address
}

func (n *naming) fields(c *codec) {
	c.text(&n.cluster, maxNameBytes)
	c.address(&n.address)
}

// parting is what a disk was before it left its cluster as a copy. The disk may return while its term
// and its log are unchanged.
type parting struct {
	naming
	fingerprint [16]byte // zero if it has not left
	term        Term
	last        Index
}

func (p *parting) fields(c *codec) {
	p.naming.fields(c)
	c.fingerprint(&p.fingerprint)
	number(c, &p.term)
	number(c, &p.last)
}
