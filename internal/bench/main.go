// Bench compares this library with hashicorp/raft, etcd's raft and dragonboat, each with
// a log on the disk, and with the limit: a replicated log with nothing of Raft in it.
// All do the same work in the same way.
//
//	go run . [-peers ours,limit] [-rows headline|page|REGEXP] [-rounds 5] [-seconds 1] [-dir DIR] [-out DIR]
//	         [-ours JSON] [-gogc GOGC] [-profiles] [-page FILE] [-state MIB] [-move-limit DURATION]
//	go run . -list
//
// Rounds are interleaved. Each round measures every row for one peer after another, each cell in its own
// process. Results are appended to a file as they come, so an interrupted run resumes when it is started
// again. -rounds 0 only writes the report. README.md explains what is measured and how to read it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := performTask(ctx)
	if errors.Is(err, errNoTask) {
		err = runMatrix(ctx)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

var errNoTask = errors.New("nobody has started this process for a task")

// performTask runs the task for which a parent process has started this one.
func performTask(ctx context.Context) error {
	t, ok, err := taskOfThisProcess()
	if err != nil {
		return err
	}
	if !ok {
		return errNoTask
	}
	return t.perform(ctx, os.Stdout)
}

// runMatrix measures the cells that the flags select, and writes the report.
func runMatrix(ctx context.Context) error {
	m := matrix{progress: os.Stdout}
	names := flag.String("peers", "", "only these `peers`, with commas between them")
	pattern := flag.String("rows", "", "only rows whose names match this `regexp`, or the set headline or page")
	flag.IntVar(&m.rounds, "rounds", 5, "how often each cell is measured; 0: only write the report")
	flag.Float64Var(&m.seconds, "seconds", 1, "for how long, after a warm-up of as long, 2 s at most")
	flag.StringVar(&m.dir, "dir", filepath.Join(os.TempDir(), "raft-bench"), "scratch `directory` on the disk that is to be measured")
	flag.StringVar(&m.out, "out", "../../bin/bench", "`directory` of the results and the report")
	flag.BoolVar(&m.profiles, "profiles", false,
		"write CPU, allocation, mutex and block profiles of each cell; its figures do not count, so name another -out")
	flag.StringVar(&m.ours, "ours", "", "fields of this library's Config as `JSON`, to try other settings: name another -out")
	flag.StringVar(&m.gogc, "gogc", "", "`GOGC` of all cells, likewise")
	flag.IntVar(&m.stateMiB, "state", largestStateMiB, "`MiB` of the largest state in the rows of moves; the others, and that beside a witness, keep their proportion")
	flag.DurationVar(&m.moveLimit, "move-limit", defaultMoveLimit, "`time` after which a move counts as never ending")
	page := flag.String("page", "", "the Markdown `file` that gets the tables between its markers, and the picture beside it")
	list := flag.Bool("list", false, "print the names of rows and peers")
	flag.Parse()
	if m.stateMiB < 1 || m.moveLimit <= 0 {
		return fmt.Errorf("-state is %d and -move-limit is %v: want both positive", m.stateMiB, m.moveLimit)
	}
	var err error
	if m.peers, err = choosePeers(*names); err != nil {
		return err
	}
	if m.rows, err = chooseRows(*pattern); err != nil {
		return err
	}
	if *list {
		m.list()
		return nil
	}
	m.warm = warmSize(m.rows, m.stateMiB)
	measured := m.run(ctx)
	if m.failed > 0 {
		measured = errors.Join(measured, fmt.Errorf("%d cells failed; the same command measures them again", m.failed))
	}
	if measured != nil {
		*page = "" // the page keeps its tables
	}
	return errors.Join(measured, writeReport(m.out, *page, m.progress))
}
