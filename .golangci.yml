# For golangci-lint 2, which is optional here: what a change must pass is
# `make verify`, with vet and staticcheck. This keeps editors in step with it.
version: "2"

linters:
  default: standard # errcheck, govet, ineffassign, staticcheck, unused
  enable:
    - bodyclose
    - copyloopvar
    - misspell
    - nolintlint
    - unconvert
    - usestdlibvars
  settings:
    errcheck:
      exclude-functions:
        # Without an error, by their documentation.
        - crypto/rand.Read
        - (hash.Hash).Write
        - (hash.Hash64).Write
        - fmt.Fprintln(hash.Hash64)
    staticcheck:
      # As the staticcheck command has it: no stylistic rewrites (QF), and
      # nothing about the form of comments, which internal/test/conventions checks.
      checks: ["all", "-QF*", "-ST1000", "-ST1003", "-ST1016", "-ST1020", "-ST1021", "-ST1022", "-ST1023"]
  exclusions:
    rules:
      # A connection that is to be closed is of no use any more: there is
      # nothing left to do about an error.
      - linters: [errcheck]
        source: '\.(Close|CloseWrite)\(\)|\.Set(Read|Write)?Deadline\(|io\.CopyN\(io\.Discard'
      # Programs write for people and to clients that may be gone. Tests and
      # examples start nodes whose end does not matter.
      - linters: [errcheck]
        path: ^examples/|_test\.go$

formatters:
  enable:
    - gofmt
