package kubecheck

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	policy "k8s.io/api/policy/v1"
)

// fakes stand in for kubectl and sleep. They replay the answers in $1, and then print the calls that have none.
const fakes = `
exec 3<<<"$1" 4>&1 >/dev/null
kubectl() {
	local status output
	read -r -u 3 status output && [[ $status ]] && { echo "$output"; return "$status"; }
	[[ $1 == create ]] && read -r output
	echo "$* $output" >&4
	exit 1
}
sleep() { echo sleep >&4; exit 1; }
export -f kubectl sleep
`

// operator runs the manual's commands for an update in bash, and has the model answer their calls of kubectl.
type operator struct {
	*testing.T
	commands string
	first    *step
}

// step is where the commands are after some answers. Bash runs once for each.
type step struct {
	answers  string
	call     []string // the next one; nil once the commands have succeeded
	pod      int      // the one that it is about
	hasAsked bool     // a member, since the last sleep
	next     map[string]*step
}

// firstSteps lets the tests of one script share its runs of bash.
var firstSteps = map[string]*step{}

// calls are those that the model understands.
var calls = regexp.MustCompile(`^(?:` + strings.Join([]string{
	`(apply) -f examples/kv_store/kubernetes.yaml`,
	`get (statefulset) kv -o jsonpath=(\S+)`,
	`get (pods) -l app=kv,controller-revision-hash!=(\d) -o jsonpath=\{\.items\[\*\]\.metadata\.name\}`,
	`(exec) kv-(\d) -- /bin/raftctl status .*`,
	`(create) --raw /api/v1/namespaces/test/pods/kv-(\d)/eviction -f - (.*)`,
	`(delete) pod kv-(\d)`,
	`(sleep)`,
}, "|") + `) *$`)

func newOperator(t *testing.T, script string) *operator {
	block := regexp.MustCompile("(?s)### Update the pods\n.*?```sh\n(.*?)```").FindStringSubmatch(read(t, "docs/operations/deploy.md"))
	require.NotNil(t, block)
	file := t.TempDir() + "/update.sh"
	require.NoError(t, os.WriteFile(file, []byte(script), 0o600))
	o := &operator{T: t, commands: strings.ReplaceAll(block[1], "examples/kv_store/update.sh", "bash "+file)}
	if firstSteps[script] == nil {
		firstSteps[script] = o.replay("")
	}
	o.first = firstSteps[script]
	return o
}

func (o *operator) replay(answers string) *step {
	ctx, cancel := context.WithTimeout(o.Context(), time.Minute)
	defer cancel()
	bash := exec.CommandContext(ctx, "bash", "-c", fakes+o.commands, "bash", answers)
	bash.Env = []string{"PATH=" + os.Getenv("PATH")}
	output, err := bash.Output()
	s := &step{answers: answers, next: map[string]*step{}}
	if len(output) == 0 {
		require.NoError(o, err, "after the answers %q", answers)
		return s
	}
	line, _, _ := strings.Cut(string(output), "\n")
	match := calls.FindStringSubmatch(line)
	require.NotNil(o, match, "the model does not know the call %q", line)
	for _, part := range match[1:] {
		if part != "" {
			s.call = append(s.call, part)
		}
	}
	switch s.call[0] {
	case "create":
		body, err := decode(s.call[2])
		require.NoError(o, err)
		require.Equal(o, "kv-"+s.call[1], body[0].(*policy.Eviction).Name)
		fallthrough
	case "exec", "delete":
		s.pod, _ = strconv.Atoi(s.call[1])
	}
	return s
}

// after returns the step that follows an answer, which is an exit code and the output.
func (o *operator) after(s *step, answer string) *step {
	if s.next[answer] == nil {
		s.next[answer] = o.replay(s.answers + answer + "\n")
		s.next[answer].hasAsked = s.hasAsked || s.call[0] == "exec"
	}
	return s.next[answer]
}

// events yields the outcomes of the next call. After a sleep the commands begin anew, because the script keeps no state.
func (o *operator) events(m model, c cluster, s *step, yield func(event, cluster, *step)) {
	if s.call == nil {
		return
	}
	p := c.pods[s.pod]
	switch s.call[0] {
	case "sleep":
		yield(event{}, c, o.first)
	case "apply":
		c.applied = newRevision
		yield(event{text: "the operator applies generation %d", pod: int(c.applied)}, c, o.after(s, "0"))
	case "statefulset":
		status := s.call[1]
		for field, value := range map[string]int{
			".spec.replicas": size, ".metadata.generation": int(c.applied), ".status.observedGeneration": int(c.observed), ".status.updateRevision": int(c.observed),
		} {
			status = strings.ReplaceAll(status, "{"+field+"}", strconv.Itoa(value))
		}
		yield(event{}, c, o.after(s, "0 "+strings.ReplaceAll(status, "{.metadata.namespace}", "test")))
	case "pods":
		answer := "0"
		for i, p := range c.pods {
			if p.phase != absent && strconv.Itoa(int(p.revision)) != s.call[1] {
				answer += fmt.Sprint(" kv-", i)
			}
		}
		yield(event{}, c, o.after(s, answer))
	case "exec":
		if p.phase == ready || p.phase == terminating {
			yield(event{"kv-%d answers that it is ready", s.pod, p.phase == terminating}, c, o.after(s, "0"))
		}
		if p.phase != ready {
			yield(event{text: "kv-%d does not answer that it is ready", pod: s.pod}, c, o.after(s, "1"))
		}
	case "create", "delete":
		if m.mayEvict(c, s.pod) || s.call[0] == "delete" && p.phase != absent {
			yield(event{text: "the update stops kv-%d", pod: s.pod}, c.delete(s.pod), o.after(s, "0"))
		} else {
			yield(event{text: "the update may not stop kv-%d", pod: s.pod}, c, o.after(s, "1"))
		}
	}
}
