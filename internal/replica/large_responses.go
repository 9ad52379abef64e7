package replica

import (
	"bytes"
	"errors"
	"slices"
	"sync"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/wire"
)

// A large response to a forwarded command does not travel. The member that has forwarded it applies it too, and takes the
// response from its own state machine.

const (
	largeResponse = 64 << 10

	// maxSentResponse bounds a response that has to travel, because it repeats one from before the call.
	maxSentResponse = wire.MaxFrame / 2
)

// errResponseSkipped is the cause of an unknown outcome. A session asks again, and gets the response that it has kept.
var errResponseSkipped = errors.New("the command was applied, and this member lacks its large response: it has got a snapshot instead, or Apply is not deterministic")

// commandResponse returns the leader's answer to a command of a request.
func (r *Replica) commandResponse(keptFrom proto.Index, result proto.Result, err error) *proto.ForwardResponse {
	isKept := keptFrom > 0 && result.Index >= keptFrom && len(result.Response) > largeResponse
	if !isKept && len(result.Response) > maxSentResponse {
		result.Response, err = nil, proto.ErrReplyDropped
	}
	response := r.settings.Procedures.ApplyErrors.NewCommandResponse(result, err)
	if response.OmitsPayload = isKept; isKept {
		response.Payload = nil
	}
	return response
}

// responseKeeper gives flights the large responses that may be theirs. They may learn the indexes of their commands only later.
type responseKeeper struct {
	mu      sync.Mutex // guards flights, and their field kept
	flights []*flight
}

// begin keeps responses for a flight, whose entries must not change until end.
func (k *responseKeeper) begin(f *flight) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.flights = append(k.flights, f)
}

// end returns the responses that were kept for a flight, by index.
func (k *responseKeeper) end(f *flight) map[proto.Index][]byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	i := slices.Index(k.flights, f)
	k.flights = slices.Delete(k.flights, i, i+1)
	return f.kept
}

// add takes the results of applied commands.
func (k *responseKeeper) add(commands []Command, results []ApplyResult) {
	for i := range results {
		if len(results[i].Response) > largeResponse {
			k.keep(commands[i], results[i].Response)
		}
	}
}

func (k *responseKeeper) keep(command Command, response []byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, f := range k.flights {
		if !f.carries(command.Data) {
			continue
		}
		if f.kept == nil {
			f.kept = map[proto.Index][]byte{}
		}
		f.kept[command.Index] = response
	}
}

// carries reports whether a command of the flight has these bytes. It reads only what turns never change.
func (f *flight) carries(command []byte) bool {
	for i := range f.passengers {
		kind, data, _ := wire.ReadEntry(f.passengers[i].entry)
		var c proto.SessionCommand
		if proto.EntryKind(kind) == proto.EntrySessionCommand && c.Unmarshal(data) == nil {
			data = c.Command
		}
		if bytes.Equal(data, command) {
			return true
		}
	}
	return false
}

// outcomeWith returns the outcome that the leader has sent, with the response that it has left out.
func (p *passenger) outcomeWith(kept map[proto.Index][]byte) (proto.Result, error) {
	result := p.result
	if !p.lacksResponse {
		return result, p.err
	}
	response, isKept := kept[result.Index]
	if !isKept {
		return proto.Result{}, &proto.OutcomeUnknownError{Index: result.Index, Term: result.Term, Cause: errResponseSkipped}
	}
	if kind, _, _ := wire.ReadEntry(p.entry); proto.EntryKind(kind) == proto.EntrySessionCommand {
		response = bytes.Clone(response) // the session keeps it too
	}
	result.Response = response
	return result, p.err
}
