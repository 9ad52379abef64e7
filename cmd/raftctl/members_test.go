package main

import (
	"fmt"
	"net/http"
	"testing"
	"time"
)

func TestMembersShowsDamage(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.serve(asAdmin(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `[{"member":{"id":"a","role":"voter"},"status":{"id":"a","role":"leader","term":1,"scrub":{"found":"a bad chunk"}}}]`)
		}))
		s.run("members", 0, "a bad chunk\n")
	})
}

func TestMembersFailsWhileTheLeaderTakesNoWrites(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.serve(asAdmin(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `[{"member":{"id":"a","role":"voter"},"status":{"id":"a","role":"leader","term":1,"causes":["disk_full"]}}]`)
		}))
		s.run("members", exitUnhealthy, "down: 1 of 1 voter.* ready, and disks are full")
	})
}

func TestMembersNoticesASlowSecondCluster(t *testing.T) {
	inBubble(t, func(t *testing.T, s *shell) {
		s.start("a", false)
		x := s.start("x", false)
		s.serve(delayed(x, 2*time.Second))
		s.serve(delayed(x, 20*time.Second))
		s.run("members -addr pipe:3/raft,pipe:1/raft", exitUnhealthy, "2 different clusters")
		s.run("members -addr pipe:4/raft,pipe:1/raft -timeout 60", exitUnhealthy, "2 different clusters")
	})
}
