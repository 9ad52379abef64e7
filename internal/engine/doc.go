// Package engine has the goroutines and timers of nodes and hosts. It turns replicas, carries out their work and lets
// their callers wait, and decides nothing. Package raft wraps its [Node] and its [Host], and documents their methods.
//
//   - A node: node.go, run.go, start.go. What it runs on: home.go, home_own.go, home_hosted.go.
//   - Its event loop: loop.go, runner.go, sender.go, scrub.go.
//   - Its callers: expected_restores.go, callbacks.go.
//   - Those that watch it: leadership.go, events.go, watchers.go, job_end.go.
//   - A host: host.go, host_groups.go, host_drain.go, host_views.go.
//   - What it has once for all replicas: host_workers.go, host_pulses.go, host_handler.go, host_events.go.
package engine
