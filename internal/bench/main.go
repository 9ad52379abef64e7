// Bench compares this library with hashicorp/raft, etcd's raft and dragonboat, each with a log on the disk, and with
// the limit: a replicated log with nothing of Raft in it. All do the same work in the same way.
//
//	go run . [-rows REGEXP] [-rounds 7] [-dir DIR] [-ours JSON] [-list]
//
// It prints Go's benchmark format, which benchstat summarizes. README.md says how to read it, and why the
// comparison is fair. Cells inherit the environment, with GOGC, GOMEMLIMIT and GODEBUG.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	body := runCommand
	if _, hasTask := os.LookupEnv(taskVariable); hasTask {
		body = performTask
	}
	if err := body(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// runCommand measures the cells that the flags select.
func runCommand(ctx context.Context) error {
	r := run{out: os.Stdout}
	pattern := flag.String("rows", "", "measure only the cells whose names match this `regexp`; a name ends with /lib=PEER")
	list := flag.Bool("list", false, "print the names of those cells, and measure nothing")
	flag.IntVar(&r.rounds, "rounds", 7, "how often each cell is measured; benchstat needs 6 for a confidence interval")
	flag.StringVar(&r.dir, "dir", os.TempDir(), "scratch `directory` on the disk that is to be measured")
	flag.StringVar(&r.ours, "ours", "{}", "fields of this library's Config as `JSON`, to try other settings")
	flag.Parse()
	if flag.NArg() > 0 {
		return fmt.Errorf("%q is not a flag: select rows with -rows", flag.Arg(0))
	}
	var err error
	if r.rows, err = chooseRows(*pattern); err != nil {
		return err
	}
	if *list {
		for _, c := range cellsOfRound(r.rows, 1) {
			fmt.Println(c.name())
		}
		return nil
	}
	if err := r.check(); err != nil {
		return err
	}
	if _, err := warmMemory(warmSize(r.rows)); err != nil {
		return err
	}
	return r.measureAll(ctx)
}
