package admin

import (
	"errors"
	"net/http"
	"time"
)

// writeTimeout is how long a client may block one write to a stream.
const writeTimeout = time.Minute

// stream is a long response. Each write is sent at once and has its own deadline, so that the server's
// WriteTimeout does not cut it off, and a client that stops reading does not hold it for ever.
type stream struct {
	response   http.ResponseWriter
	started    bool
	isBuffered bool // middleware hides Flush, so the client may get nothing before the end
}

func (s *stream) Write(p []byte) (int, error) {
	s.started = true
	control := http.NewResponseController(s.response)
	_ = control.SetWriteDeadline(time.Now().Add(writeTimeout)) // a wrapped writer may have none
	n, err := s.response.Write(p)
	s.isBuffered = errors.Is(control.Flush(), http.ErrNotSupported) // a broken connection fails the next write too
	return n, err
}

// clearWriteDeadline keeps the server's WriteTimeout from cutting off a slow request.
func clearWriteDeadline(w http.ResponseWriter) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Time{}) // a wrapped writer may have none
}
