package wire

import "time"

// AppendTime appends a time of day as nanoseconds since 1970, or 0 for the zero value.
func AppendTime(dst []byte, t time.Time) []byte {
	if t.IsZero() {
		return AppendUint(dst, 0)
	}
	return AppendUint(dst, uint64(t.UnixNano()))
}

// Time reads what AppendTime wrote, in UTC.
func (r *Reader) Time() time.Time {
	nanoseconds := r.Uint()
	if nanoseconds == 0 {
		return time.Time{}
	}
	return time.Unix(0, int64(nanoseconds)).UTC()
}
