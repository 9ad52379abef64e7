package kubecheck

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	core "k8s.io/api/core/v1"
)

// pods runs the StatefulSet as processes. Each has a loopback address in place of its DNS name, which
// Linux provides without setup.
type pods struct {
	*testing.T
	manifest
	image, entrypoint string
	subnet            string
	secrets, token    string // the directory of the Secret, and the token in it
	volumes           map[int]string
	running           map[int]*exec.Cmd
}

// newPods builds the programs with the command of the Dockerfile.
func newPods(t *testing.T) *pods {
	dockerfile := readExample(t, "Dockerfile")
	p := &pods{
		T: t, manifest: readManifest(t), image: t.TempDir(), volumes: map[int]string{}, running: map[int]*exec.Cmd{},
		entrypoint: regexp.MustCompile(`ENTRYPOINT \["(.*)"\]`).FindStringSubmatch(dockerfile)[1],
		subnet:     fmt.Sprintf("127.%d.%d.", 1+rand.IntN(250), rand.IntN(250)),
	}
	for _, run := range regexp.MustCompile(`(?m)^RUN (.*)`).FindAllStringSubmatch(dockerfile, -1) {
		p.run("sh", "-c", "cd "+root+" && "+strings.ReplaceAll(run[1], "/out", p.image))
	}
	p.secrets, p.token = t.TempDir(), strings.TrimSpace(p.raftctl("keygen"))
	require.NoError(t, os.WriteFile(p.secrets+"/key", []byte(p.raftctl("keygen")), 0o600))
	require.NoError(t, os.WriteFile(p.secrets+"/token", []byte(p.token+"\n"), 0o600))
	t.Setenv(p.container().Env[2].Name, p.token)
	return p
}

func (p *pods) run(program string, args ...string) string {
	output, err := exec.Command(program, args...).CombinedOutput()
	require.NoError(p, err, "%s", output)
	return string(output)
}

func (p *pods) raftctl(args ...string) string { return p.run(p.image+"/bin/raftctl", args...) }
func (p *pods) name(i int) string             { return fmt.Sprint(p.set.Name, "-", i) }
func (p *pods) ip(i int) string               { return fmt.Sprint(p.subnet, i+1) }

func (p *pods) url(i int, path string) string {
	return fmt.Sprint("http://", p.ip(i), ":", p.clients.Spec.Ports[0].Port, path)
}

func (p *pods) newVolume(i int) {
	p.volumes[i] = p.TempDir()
	require.NoError(p, os.Mkdir(p.volumes[i]+"/lost+found", 0o700))
}

func (p *pods) start(i int) {
	container := p.container()
	args := strings.Join(container.Args, "\n")
	fields := map[string]string{"metadata.name": p.name(i), "metadata.namespace": "test"}
	for _, env := range container.Env {
		if field := env.ValueFrom.FieldRef; field != nil {
			args = strings.ReplaceAll(args, "$("+env.Name+")", fields[field.FieldPath])
		}
	}
	for j := range int(*p.set.Spec.Replicas) + 1 {
		args = strings.ReplaceAll(args, p.name(j)+"."+p.peers.Name+".test.svc", p.ip(j))
	}
	require.NotContains(p, args, ".svc", "a name that no pod or Service has")
	args = strings.NewReplacer("0.0.0.0", p.ip(i), container.VolumeMounts[0].MountPath, p.volumes[i], container.VolumeMounts[1].MountPath, p.secrets).Replace(args)
	pod := exec.Command(p.image+p.entrypoint, strings.Split(args, "\n")...)
	pod.Stderr = p.Output()
	require.NoError(p, pod.Start())
	p.running[i] = pod
	p.Cleanup(func() { _, _ = pod.Process.Kill(), pod.Wait() })
	p.await(i, container.LivenessProbe)
}

func (p *pods) stop(i int) {
	pod := p.running[i]
	grace := time.Duration(*p.set.Spec.Template.Spec.TerminationGracePeriodSeconds) * time.Second
	defer time.AfterFunc(grace, func() { _ = pod.Process.Kill() }).Stop()
	require.NoError(p, pod.Process.Signal(syscall.SIGTERM))
	require.NoError(p, pod.Wait())
}

func (p *pods) passes(i int, probe *core.Probe) bool {
	_, ok := request("GET", fmt.Sprint("http://", p.ip(i), ":", p.port(p.T, probe.HTTPGet.Port), probe.HTTPGet.Path), "", "")
	return ok
}

func (p *pods) await(i int, probe *core.Probe) {
	require.Eventually(p, func() bool { return p.passes(i, probe) }, time.Minute, 20*time.Millisecond, "%s of pod %d", probe.HTTPGet.Path, i)
}

// answersUpdate reports whether the command with which update.sh asks a pod succeeds.
func (p *pods) answersUpdate(i int) bool {
	command := regexp.MustCompile(`kubectl exec \S+ -- (.*) >`).FindStringSubmatch(readExample(p.T, "update.sh"))[1]
	words := strings.Fields(strings.ReplaceAll(command, "127.0.0.1", p.ip(i)))
	return exec.Command(p.image+words[0], words[1:]...).Run() == nil
}

// awaitServing requires that a pod has the first write as soon as it is ready.
func (p *pods) awaitServing(i int) {
	p.await(i, p.container().ReadinessProbe)
	value, _ := request("GET", p.url(i, "/kv/hello?consistency=stale"), p.token, "")
	require.Equal(p, "world", value)
}

func request(method, url, token, body string) (answer string, ok bool) {
	r, _ := http.NewRequest(method, url, strings.NewReader(body))
	r.SetBasicAuth("", token)
	keepToken := func(next *http.Request, _ []*http.Request) error { next.Header = r.Header; return nil }
	response, err := (&http.Client{Timeout: 10 * time.Second, CheckRedirect: keepToken, Transport: &http.Transport{DisableKeepAlives: true}}).Do(r)
	if err != nil {
		return "", false
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	return string(data), err == nil && response.StatusCode == http.StatusOK
}

// The steps are those of docs/operations/deploy.md.
func TestPodsStartRollScaleAndRestore(t *testing.T) {
	p := newPods(t)
	replicas := int(*p.set.Spec.Replicas)
	for i := range replicas {
		require.False(t, p.passes(0, p.container().ReadinessProbe))
		require.False(t, p.answersUpdate(0))
		p.newVolume(i)
		p.start(i)
	}
	for i := range replicas {
		p.await(i, p.container().ReadinessProbe)
	}
	for i := range replicas {
		answer, ok := request("PUT", p.url(i, "/kv/hello"), p.token, "world")
		require.True(t, ok, "ready pod %d refuses a write: %s", i, answer)
		answer, _ = request("GET", p.url(i, "/kv/hello"), "", "")
		require.Contains(t, answer, "send the token")
	}

	for i := range replicas {
		p.stop(i)
		require.Eventually(t, func() bool { return p.answersUpdate((i + 1) % replicas) }, time.Minute, 20*time.Millisecond, "while pod %d is down", i)
		if i > 0 {
			p.newVolume(i)
		}
		p.start(i)
		p.awaitServing(i)
	}

	p.newVolume(replicas)
	p.start(replicas)
	p.awaitServing(replicas)
	p.stop(replicas)
	p.raftctl("remove", p.name(replicas), "-addr", p.url(0, "/raft"))

	backup := t.TempDir() + "/backup"
	p.raftctl("backup", backup, "-addr", p.url(0, "/raft"))
	for i := range replicas {
		p.stop(i)
		p.newVolume(i)
	}
	p.run("sh", "-c", `cat "$0" | "$@"`, backup,
		p.image+"/bin/raftctl", "restore", "-", p.volumes[0], p.name(0), fmt.Sprint(p.ip(0), ":", p.peers.Spec.Ports[0].Port))
	for i := range replicas {
		p.start(i)
	}
	for i := range replicas {
		p.awaitServing(i)
	}
}
