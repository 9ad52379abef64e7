package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"time"
)

// settings are the values of the flags.
type settings struct {
	addr, caCert, cert, key      string
	output, address, metadata    string
	timeout                      time.Duration
	priority, from, limit, group uint64
	help, learner, follow, yes   bool
	force, stale, diverged       bool
	version, wait, dryRun        bool
	replaces, order              string
	voters, parallel             uint64
	only, except                 groupList
	isEachGroup                  bool            // -group all, which is the same as no -group
	given                        map[string]bool // the names of the flags on the command line
}

const maxParallel, maxVoters = 256, 99

// flagAliases are other names of flags, as other tools have them.
var flagAliases = map[string]string{"follow": "f", "output": "o", "y": "yes", "json": "o", "ojson": "o"}

// flagSet returns the flags of all commands, because a flag may precede its command.
func (s *settings) flagSet() *flag.FlagSet {
	f := flag.NewFlagSet("raftctl", flag.ContinueOnError)
	f.SetOutput(io.Discard)
	f.BoolVar(&s.help, "h", false, "")
	f.BoolVar(&s.help, "help", false, "")
	f.BoolVar(&s.version, "version", false, "")
	s.output, s.timeout, s.parallel = "table", 30*time.Second, 16
	f.Func("o", "output `FORMAT`: table (default) or json", func(format string) error {
		s.output = strings.ToLower(format)
		return nil
	})
	f.StringVar(&s.addr, "addr", "", "`URL` of a node's admin handler, or several with commas (default $RAFTCTL_ADDR)")
	f.Func("group", "work on the group with this `NUMBER`, if the addresses are those of hosts", func(text string) error {
		if s.isEachGroup = strings.EqualFold(text, "all"); s.isEachGroup {
			return nil
		}
		return decimal(&s.group)(text)
	})
	f.Func("only", "work only on these `GROUPS`, such as 1-8,17", s.only.set)
	f.Func("except", "leave these `GROUPS` out", s.except.set)
	f.BoolVar(&s.wait, "wait", false, "wait until all is healthy, for -timeout (default 10m)")
	f.StringVar(&s.order, "sort", "load", "order of the healthy groups, by `COLUMN`: load, size, voters or group")
	f.BoolVar(&s.dryRun, "dry-run", false, "show the plan, and change nothing")
	f.Func("voters", "a group should have at least `N` voters", decimal(&s.voters))
	f.Func("parallel", "move at most `N` groups at a time (default 16)", decimal(&s.parallel))
	f.StringVar(&s.replaces, "replaces", "", "give it the role of the member with this `ID`, and remove that one")
	f.Func("timeout", "longest `DURATION` to wait for a silent node (default 30s)", s.setTimeout)
	f.StringVar(&s.caCert, "cacert", "", "PEM `FILE` with the certificate authorities to trust instead of the system's")
	f.StringVar(&s.cert, "cert", "", "PEM `FILE` with a client certificate")
	f.StringVar(&s.key, "key", "", "PEM `FILE` with the key of the client certificate")
	f.BoolVar(&s.learner, "learner", false, "make it a learner, which has no vote")
	f.Func("priority", "leadership priority `N`, 0 to 255", decimal(&s.priority))
	f.StringVar(&s.metadata, "metadata", "", "`TEXT` that the application keeps with the member")
	f.StringVar(&s.address, "new-address", "", "the survivor's Raft address `HOST:PORT`, if it has moved")
	f.BoolVar(&s.follow, "f", false, "keep printing new events")
	f.BoolVar(&s.yes, "yes", false, "do not ask for confirmation")
	f.Func("from", "begin at this `INDEX`", decimal(&s.from))
	f.Func("n", "print at most `N` entries or groups", decimal(&s.limit))
	f.BoolVar(&s.force, "force", false, "do it despite the risk described above")
	f.BoolVar(&s.stale, "stale", false, "accept a state that may lack acknowledged writes")
	f.BoolVar(&s.diverged, "diverged", false, "accept a state that differs from the majority's, or on which no majority agrees")
	f.VisitAll(func(one *flag.Flag) { one.Value = &strictValue{Value: one.Value, name: one.Name, all: f} })
	for alias, name := range flagAliases {
		if strings.HasSuffix(alias, "json") {
			f.BoolFunc(alias, "", func(text string) error { return setJSON(f.Lookup(name).Value, text) })
		} else {
			f.Var(f.Lookup(name).Value, alias, "")
		}
	}
	return f
}

// strictValue refuses what an unset variable or a slip makes of a flag: no value, the next flag in its place, or a second value.
// Each would let a default or the other value apply unseen.
type strictValue struct {
	flag.Value
	name    string
	all     *flag.FlagSet
	earlier *string
}

func (v *strictValue) IsBoolFlag() bool {
	b, ok := v.Value.(interface{ IsBoolFlag() bool })
	return ok && b.IsBoolFlag()
}

func (v *strictValue) Set(text string) error {
	name, isDashed := strings.CutPrefix(text, "-")
	name, _, _ = strings.Cut(strings.TrimPrefix(name, "-"), "=")
	switch {
	case strings.TrimSpace(text) == "" && v.name != "metadata":
		return errors.New("it is empty: give it a value, or leave the flag out")
	case isDashed && v.all.Lookup(name) != nil:
		return errors.New("that is a flag, so the value is missing")
	case v.earlier != nil && *v.earlier != text && v.name != "only" && v.name != "except": // those add up
		return errors.New("it has another value already: give the flag once")
	}
	v.earlier = &text
	return v.Value.Set(text)
}

func setJSON(output flag.Value, text string) error {
	on, err := strconv.ParseBool(text)
	if on {
		return output.Set("json")
	}
	return err
}

// setTimeout reads a bare number as seconds.
func (s *settings) setTimeout(text string) (err error) {
	if strings.Trim(text, "0123456789.") == "" {
		text += "s"
	}
	if s.timeout, err = time.ParseDuration(text); err != nil {
		return errors.New("want a duration such as 500ms, 5s or 2m")
	}
	return nil
}

// decimal parses a number. Package flag would read one with leading zeros, as in file names, as octal.
func decimal(n *uint64) func(string) error {
	return func(text string) (err error) {
		if *n, err = strconv.ParseUint(text, 10, 64); err != nil {
			*n, err = strconv.ParseUint(text, 0, 64)
		}
		if err != nil {
			return errors.New("want a whole number, 0 or more")
		}
		return nil
	}
}

func (s *settings) check() error {
	switch {
	case s.output != "table" && s.output != "json":
		return fmt.Errorf("-o is %q: want table or json", s.output)
	case s.timeout <= 0:
		return fmt.Errorf("-timeout is %v: want more than 0", s.timeout)
	case s.priority > math.MaxUint8:
		return fmt.Errorf("-priority is %d: want at most 255", s.priority)
	case s.parallel < 1 || s.parallel > maxParallel:
		return fmt.Errorf("-parallel is %d: want 1 to %d", s.parallel, maxParallel)
	case s.given["voters"] && (s.voters < 1 || s.voters > maxVoters):
		return fmt.Errorf("-voters is %d: want 1 to %d", s.voters, maxVoters)
	case groupOrders[strings.ToLower(s.order)] == nil:
		return fmt.Errorf("-sort is %q: want load, size, voters or group", s.order)
	default:
		return nil
	}
}
