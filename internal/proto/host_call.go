package raft

import "math"

// HostCall is the payload of a ForwardHostCall. The payload of its answer belongs to the application.
type HostCall struct {
	Cluster string
	Timeout uint64 // for how many nanoseconds the caller waits
	Request []byte
}

func (h *HostCall) fields(c *codec) {
	c.text(&h.Cluster, math.MaxInt)
	number(c, &h.Timeout)
	c.bytes(&h.Request)
}

// Marshal returns the payload.
func (h HostCall) Marshal() []byte {
	c := newEncoder(make([]byte, 0, len(h.Cluster)+len(h.Request)+24), "hostCall")
	h.fields(&c)
	data, err := c.finishEncoding()
	if err != nil {
		panic(err) // no field has a bound
	}
	return data
}

// Unmarshal reads what Marshal wrote, and ignores further fields. Request aliases data.
func (h *HostCall) Unmarshal(data []byte) error {
	c := newDecoder(data, "hostCall")
	h.fields(&c)
	return c.finishDecoding()
}
