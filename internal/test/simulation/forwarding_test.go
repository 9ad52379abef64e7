package simulation

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// proposeAsync calls ProposeAsync, and checks what becomes of a command that the node may forward.
func (n *node) proposeAsync(data []byte, done func(proto.Result, error)) {
	if !n.settings.forwards {
		n.replica.ProposeAsync(data, replica.Callback(done))
		return
	}
	call, follows := n.beginCall("a forwarded command"), n.driver != nil && n.driver.Role() != proto.Leader
	call.isForwarded = true
	n.replica.ProposeAsync(data, replica.Callback(func(result proto.Result, err error) {
		call.end(err)
		switch {
		case result.Value == nil:
		case result.Value != result.Index:
			n.judge.Failf("exact outcomes", "%q at %d has the value of entry %v", data, result.Index, result.Value)
		case follows:
			n.world.Count("values of forwarded commands")
		}
		if follows {
			n.count(err, "forwarded commands done", "forwarded commands that failed")
		}
		done(result, err)
	}))
}

// serveForwarded has a goroutine serve a forwarded call. The transport ends the call's context after timeout.
func (n *node) serveForwarded(request *proto.ForwardRequest, timeout time.Duration, respond proto.Responder) {
	respond, isAdmitted := n.admitForwarded(request, respond)
	if !isAdmitted {
		return
	}
	isList, delay := request.Kind == proto.ForwardCommands, time.Duration(0)
	switch isFaulty := !n.faultsOver && n.random.IntN(4) == 0; {
	case !isList:
		timeout = min(timeout, 20*electionTimeout)
	case isFaulty && n.random.IntN(2) == 0: // the connection breaks
		timeout = min(timeout, max(1, electionTimeout>>n.random.IntN(30)))
	case isFaulty: // the goroutine runs late
		delay = electionTimeout >> n.random.IntN(10)
	}
	c := n.newCaller(timeout)
	c.runsFrom = n.world.Now() + delay
	c.run(func(ctx context.Context, r *replica.Replica) {
		response, err := r.HandleForward(ctx, request, func() ([]byte, error) { return json.Marshal(r.RequestStatus()()) })
		if err == nil {
			n.countServed(request, response)
		}
		respond(response, err)
	})
}

func (n *node) countServed(request *proto.ForwardRequest, response *proto.ForwardResponse) {
	switch isOK := response.Code == proto.CodeOK; {
	case request.Kind == proto.ForwardPropose:
		n.world.Count("commands forwarded")
	case request.Kind == proto.ForwardOutcomes && isOK:
		n.world.Count("outcomes sent in several messages")
	case request.Kind != proto.ForwardCommands:
	case response.Code == proto.CodeOutcomeUnknown:
		n.world.Count("lists given up by their leader")
	case isOK && proto.CountListed(request.Payload) > 1:
		n.world.Count("lists of commands answered")
		if bytes.Contains(mustEncode(response), []byte("MaxCommandBytes")) {
			n.world.Count("commands refused within a list")
		}
	}
}
