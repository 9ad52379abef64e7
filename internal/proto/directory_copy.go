package raft

// NameAndAddress is the Config.Cluster and the Config.Address with which a directory was last used. The address is
// empty if that is not known: an old directory has neither.
type NameAndAddress struct{ Cluster, Address string }

// IsKnown reports whether the last use was recorded.
func (n NameAndAddress) IsKnown() bool { return n.Address != "" }

// IsCopyOf reports whether both the name and the address have changed since the last use, which marks a copy.
func (n NameAndAddress) IsCopyOf(last NameAndAddress) bool {
	return last.IsKnown() && last.Cluster != n.Cluster && last.Address != n.Address
}

func (n *NameAndAddress) fields(c *codec) {
	c.text(&n.Cluster, MaxNameBytes)
	c.address(&n.Address)
}

// FormerCluster is what a directory was before it left its cluster as a copy. The directory may return while its term
// and its log are unchanged.
type FormerCluster struct {
	NameAndAddress
	Fingerprint [16]byte // zero if it has not left
	Term        Term
	Last        Index
}

func (p *FormerCluster) fields(c *codec) {
	p.NameAndAddress.fields(c)
	c.fingerprint(&p.Fingerprint)
	number(c, &p.Term)
	number(c, &p.Last)
}
