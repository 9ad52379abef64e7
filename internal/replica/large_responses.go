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
	maxSentResponse = wire.MaxFrame - 1<<20

	// maxKeptBytes bounds the responses that a flight holds, once they outnumber its commands.
	maxKeptBytes = 256 << 20
)

// errResponseSkipped is the cause of an unknown outcome. A session asks again, and gets the response that it has kept.
var errResponseSkipped = errors.New("the command was applied, and this member lacks its large response: it has got a snapshot instead, " +
	"lacks disk space, has applied many equal commands since, or Apply is not deterministic")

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

// keptResponses are those of one flight. The leader answers at about the time when this node applies the commands, so the
// oldest are the least likely to be its own.
type keptResponses struct {
	responses []keptResponse // by index
	bytes     int
	last      proto.Index // of its commands; 0: not known yet
}

type keptResponse struct {
	index    proto.Index
	response []byte
}

func (k *keptResponses) add(index proto.Index, response []byte, commands int) {
	k.responses, k.bytes = append(k.responses, keptResponse{index, response}), k.bytes+len(response)
	for k.bytes > maxKeptBytes && len(k.responses) > commands {
		k.bytes -= len(k.responses[0].response)
		k.responses[0], k.responses = keptResponse{}, k.responses[1:]
	}
}

// begin keeps responses for a flight, whose entries must not change until end.
func (k *responseKeeper) begin(f *flight) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.flights = append(k.flights, f)
}

// limit keeps no responses for a flight beyond its last command, so that they cannot displace its own.
func (k *responseKeeper) limit(f *flight, last proto.Index) {
	k.mu.Lock()
	defer k.mu.Unlock()
	f.kept.last = last
}

// end returns the responses that were kept for a flight.
func (k *responseKeeper) end(f *flight) []keptResponse {
	k.mu.Lock()
	defer k.mu.Unlock()
	i := slices.Index(k.flights, f)
	k.flights = slices.Delete(k.flights, i, i+1)
	kept := f.kept.responses
	f.kept = keptResponses{} // callers may still refer to the flight
	return kept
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
		if (f.kept.last == 0 || command.Index <= f.kept.last) && f.carries(command.Data) {
			f.kept.add(command.Index, response, len(f.passengers))
		}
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
func (p *passenger) outcomeWith(kept []keptResponse) (proto.Result, error) {
	result := p.result
	if !p.lacksResponse {
		return result, p.err
	}
	at := slices.IndexFunc(kept, func(k keptResponse) bool { return k.index == result.Index })
	if at < 0 {
		return proto.Result{}, &proto.OutcomeUnknownError{Index: result.Index, Term: result.Term, Cause: errResponseSkipped}
	}
	response := kept[at].response
	if kind, _, _ := wire.ReadEntry(p.entry); proto.EntryKind(kind) == proto.EntrySessionCommand {
		response = bytes.Clone(response) // the session keeps it too
	}
	result.Response = response
	return result, p.err
}
