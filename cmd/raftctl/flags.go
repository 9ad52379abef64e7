package main

import (
	"flag"
	"fmt"
	"io"
	"math"
	"time"
)

// settings are the values of the flags.
type settings struct {
	addr, caCert, cert, key    string
	output, address, metadata  string
	timeout                    time.Duration
	priority, from, limit      uint64
	help, learner, follow, yes bool
}

// flagSet returns the flags of all commands, because a flag may precede its command.
func (s *settings) flagSet() *flag.FlagSet {
	f := flag.NewFlagSet("raftctl", flag.ContinueOnError)
	f.SetOutput(io.Discard)
	f.BoolVar(&s.help, "h", false, "")
	f.BoolVar(&s.help, "help", false, "")
	f.StringVar(&s.output, "o", "table", "output `FORMAT`: table (default) or json")
	f.StringVar(&s.addr, "addr", "", "`URL` of a node's admin handler, or several with commas (default $RAFTCTL_ADDR)")
	f.DurationVar(&s.timeout, "timeout", 30*time.Second, "longest `DURATION` for which a node may be silent (default 30s)")
	f.StringVar(&s.caCert, "cacert", "", "PEM `FILE` with the authorities to trust in place of the system's")
	f.StringVar(&s.cert, "cert", "", "PEM `FILE` with a client certificate")
	f.StringVar(&s.key, "key", "", "PEM `FILE` with its key")
	f.BoolVar(&s.learner, "learner", false, "make it a learner, which has no vote")
	f.Uint64Var(&s.priority, "priority", 0, "preference `N` as leader, 1 to 255")
	f.StringVar(&s.metadata, "metadata", "", "`TEXT` that the application keeps with the member")
	f.StringVar(&s.address, "new-address", "", "the survivor's Raft address `HOST:PORT`, if it has moved")
	f.BoolVar(&s.follow, "f", false, "keep printing new events")
	f.BoolVar(&s.yes, "yes", false, "do not ask for confirmation")
	f.Uint64Var(&s.from, "from", 0, "begin at this `INDEX`")
	f.Uint64Var(&s.limit, "n", 0, "print at most `N` entries")
	return f
}

func (s *settings) check() error {
	switch {
	case s.output != "table" && s.output != "json":
		return fmt.Errorf("-o is %q: want table or json", s.output)
	case s.timeout <= 0:
		return fmt.Errorf("-timeout is %v: want more than 0", s.timeout)
	case s.priority > math.MaxUint8:
		return fmt.Errorf("-priority is %d: want at most 255", s.priority)
	default:
		return nil
	}
}
