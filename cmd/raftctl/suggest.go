package main

import "github.com/raft/raft/internal/ops/suggestion"

// suggest returns a command that can be pasted. [printable] leaves it as it is.
var suggest = suggestion.Of
