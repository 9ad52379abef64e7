package raft

import "cmp"

// ClusterID distinguishes a cluster from all others. The zero value means that it is not known.
type ClusterID struct {
	Fingerprint [16]byte
	Founding    uint64
}

// ClusterRecord is what a repair must know even if the log is unreadable. It is in a file beside the log.
type ClusterRecord struct {
	Cluster    ClusterID
	Divergence Divergence
	LastUse    NameAndAddress
}

func (k *ClusterRecord) fields(c *codec) {
	c.fingerprint(&k.Cluster.Fingerprint)
	number(c, &k.Cluster.Founding)
	k.Divergence.fields(c)
	c.optionalFields()
	k.LastUse.fields(c)
}

func (k ClusterRecord) Marshal() ([]byte, error) {
	c := newEncoder(nil, "keepsake")
	k.fields(&c)
	return c.finishEncoding()
}

func (k *ClusterRecord) Unmarshal(data []byte) error {
	c := newDecoder(data, "keepsake")
	k.fields(&c)
	return c.finishDecoding()
}

// ClusterOf returns the cluster of the oldest configuration that has a Founding number.
func ClusterOf(h HardState) ClusterID {
	id := ClusterID{Fingerprint: h.Fingerprint}
	for _, entry := range h.Configurations {
		c, _ := DecodeConfiguration(entry.Index, entry.Data)
		id.Founding = cmp.Or(id.Founding, c.Founding)
	}
	return id
}
