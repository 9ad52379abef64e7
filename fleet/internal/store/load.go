package store

// A restore of a fleet fills new shards through their logs, so each has its replicas from the start, and no host needs
// room for more than its share. Each command may arrive twice, or late.

// Seal returns the Data of an OpSeal: the header of a snapshot, and its last chunk.
func (h *Header) Seal(last []byte) []byte { return append(appendField(nil, h.encode()), last...) }

func (a *applier) load(c *Command) (Reply, error) {
	switch {
	case a.IsClosed:
		return Reply{Code: Closed}, nil
	case a.IsInUse, c.ID == a.Load && c.Number < a.Chunks: // only one backup is ever loaded into a shard
		return Reply{Code: Done}, nil
	case c.ID != a.Load && c.Number == 0:
		if a.Chunks > 0 {
			if err := clearGroup(a.batch, a.group); err != nil {
				return Reply{}, err
			}
		}
		a.Load, a.Chunks = c.ID, 0
	case c.ID != a.Load || c.Number != a.Chunks:
		return replyf(Refused, "another restore is filling the shard"), nil
	}
	if c.Op == OpLoad {
		a.Chunks++
		return Reply{Code: Done}, setRecords(a.batch, a.group, c.Data)
	}
	header, last := c.Data, fields{}
	if c.Op == OpSeal {
		last.rest = c.Data
		header = last.bytes()
	}
	h, err := decodeHeader(header)
	if err != nil {
		return Reply{}, err
	}
	if err := setRecords(a.batch, a.group, last.rest); err != nil {
		return Reply{}, err
	}
	h.Applied, h.IsInUse, h.IsClosed = a.Applied, true, false
	a.Header = h
	a.beginHistory(c)
	return Reply{Code: Done}, nil
}
