// Raftctl operates a cluster through the handler of package admin, and works on the data directories of
// stopped nodes. Run "raftctl help" for its commands.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/errcode"
)

// Exit codes. Scripts rely on the numbers.
const (
	exitFailed      = 1
	exitUsage       = 2
	exitUnreachable = 3
	exitUnhealthy   = 4
	exitUnknown     = 5
	exitDamaged     = 6
)

// exitError is an error with its exit code.
type exitError struct {
	error
	code int
}

func (e exitError) Unwrap() error { return e.error }

// Is gives an outcome that is unknown because no answer came the sentinel of one that a node reports.
func (e exitError) Is(target error) bool {
	return e.code == exitUnknown && target == raft.ErrOutcomeUnknown
}

func failf(code int, format string, args ...any) error {
	return exitError{fmt.Errorf(format, args...), code}
}

func exitCode(err error) int {
	var exit exitError
	switch {
	case err == nil:
		return 0
	case errors.As(err, &exit):
		return exit.code
	case errors.Is(err, raft.ErrCorrupt):
		return exitDamaged
	default:
		return exitFailed
	}
}

// tool is one run of the program.
type tool struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	getenv         func(string) string
	connect        func(ctx context.Context, address string) (net.Conn, error)
	untilSignal    func(context.Context) (context.Context, context.CancelFunc)

	command *command
	args    []string // of the command, without flags
	settings

	client *http.Client // set by findNodes
	all    []node       // all addresses, in the given order
	probes chan probeResult
	nodes  []node // the targets of a change
}

func main() {
	t := &tool{stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, getenv: os.Getenv, connect: connectTCP, untilSignal: untilSignal}
	os.Exit(t.main(context.Background(), os.Args[1:]))
}

func (t *tool) main(ctx context.Context, args []string) int {
	t.stderr = &lockedWriter{w: t.stderr}
	err := t.run(ctx, args)
	if err != nil {
		for line := range strings.SplitSeq(err.Error(), "\n") { // errors.Join gives each error a line
			fmt.Fprintln(t.stderr, "raftctl:", printable(strings.TrimPrefix(line, "raft: ")))
		}
	}
	switch {
	case exitCode(err) == exitUsage:
		fmt.Fprintln(t.stderr, `See "raftctl help" and "raftctl help COMMAND".`)
	case errors.Is(err, raft.ErrDataDirInUse) && !errors.Is(err, errcode.InUse): // not by the replica of a running host
		fmt.Fprintln(t.stderr, "Stop the node first.")
	case errors.As(err, new(*raft.CorruptError)):
		fmt.Fprintln(t.stderr, `"raftctl help verify" says what to do.`)
	}
	return exitCode(err)
}

func (t *tool) run(ctx context.Context, args []string) error {
	flags := t.flagSet()
	words, err := parse(flags, args)
	if err != nil {
		return exitError{err, exitUsage}
	}
	t.given = map[string]bool{}
	flags.Visit(func(f *flag.Flag) { t.given[f.Name] = true })
	if t.isEachGroup {
		delete(t.given, "group")
	}
	if t.version && len(words) == 0 || len(words) == 1 && strings.EqualFold(words[0], "version") {
		return t.printVersion()
	}
	if len(words) > 0 && strings.EqualFold(words[0], "help") {
		t.help, words = true, words[1:]
	}
	if len(words) == 0 && t.help {
		return printOverview(t.stdout)
	} else if len(words) == 0 {
		return errors.Join(printOverview(t.stderr), failf(exitUsage, "no command"))
	}
	c, rest := findCommand(words)
	if c == nil {
		return unknownCommand(words[0])
	}
	if t.help {
		forms, _ := findForms(words)
		return printHelp(t.stdout, forms, flags)
	}
	if err := errors.Join(c.check(flags, rest), t.settings.check(), t.checkEnvironment(c)); err != nil {
		return exitError{err, exitUsage}
	}
	t.command, t.args = c, rest
	ctx, cancel := context.WithCancel(ctx) // ends the probes of slow addresses
	defer cancel()
	return c.run(t, ctx)
}

func (t *tool) printVersion() error {
	version := "unknown"
	if info, ok := debug.ReadBuildInfo(); ok {
		version = info.Main.Version
	}
	return t.printf(object{"version": version}, "raftctl %s", version)
}

// parse sets the flags, wherever they stand before a "--", and returns the other words.
func parse(flags *flag.FlagSet, args []string) (words []string, err error) {
	var literal []string
	if i := slices.Index(args, "--"); i >= 0 {
		args, literal = args[:i], args[i+1:]
	}
	for {
		if err := flags.Parse(args); err != nil || flags.NArg() == 0 {
			return append(words, literal...), err
		}
		words, args = append(words, flags.Arg(0)), flags.Args()[1:]
	}
}

// untilSignal returns a context that the first signal cancels. A second signal ends the process.
func untilSignal(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	return ctx, stop
}
