package kubecheck

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/intstr"
)

type manifest struct {
	peers, clients *core.Service
	budget         *policy.PodDisruptionBudget
	set            *apps.StatefulSet
}

const root = "../../../"

func read(t *testing.T, name string) string {
	text, err := os.ReadFile(root + name)
	require.NoError(t, err)
	return string(text)
}

func readExample(t *testing.T, name string) string { return read(t, "examples/kv_store/"+name) }

// decode refuses unknown and repeated fields.
func decode(text string) (objects []runtime.Object, err error) {
	scheme, builder := runtime.NewScheme(), runtime.NewSchemeBuilder(core.AddToScheme, apps.AddToScheme, policy.AddToScheme)
	if err := builder.AddToScheme(scheme); err != nil {
		return nil, err
	}
	decoder := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDeserializer()
	for document := range strings.SplitSeq(text, "\n---\n") {
		object, _, err := decoder.Decode([]byte(document), nil, nil)
		if err != nil {
			return nil, err
		}
		objects = append(objects, object)
	}
	return objects, nil
}

func readManifest(t *testing.T) manifest { return parseManifest(t, readExample(t, "kubernetes.yaml")) }

func parseManifest(t *testing.T, text string) manifest {
	all, err := decode(text)
	require.NoError(t, err)
	require.Len(t, all, 4)
	return manifest{all[0].(*core.Service), all[1].(*core.Service), all[2].(*policy.PodDisruptionBudget), all[3].(*apps.StatefulSet)}
}

func (m manifest) container() core.Container { return m.set.Spec.Template.Spec.Containers[0] }

// port returns the number of a named port of the container.
func (m manifest) port(t *testing.T, name intstr.IntOrString) int32 {
	ports := m.container().Ports
	i := slices.IndexFunc(ports, func(p core.ContainerPort) bool { return p.Name == name.String() })
	require.NotEqual(t, -1, i, "no port is named %s", &name)
	return ports[i].ContainerPort
}

func TestMisspeltFieldIsRefused(t *testing.T) {
	_, err := decode(strings.Replace(readExample(t, "kubernetes.yaml"), "readinessProbe", "readinessprobe", 1))
	require.ErrorContains(t, err, "unknown field")
}

func TestObjectsFitTogether(t *testing.T) {
	m := readManifest(t)
	set := m.set.Spec
	for _, selector := range []map[string]string{m.peers.Spec.Selector, m.clients.Spec.Selector, m.budget.Spec.Selector.MatchLabels, set.Selector.MatchLabels} {
		require.Equal(t, set.Template.Labels, selector)
	}
	for _, port := range slices.Concat(m.peers.Spec.Ports, m.clients.Spec.Ports) {
		require.Equal(t, port.Port, m.port(t, port.TargetPort))
	}
	require.Equal(t, m.peers.Name, set.ServiceName)
	require.Equal(t, core.ClusterIPNone, m.peers.Spec.ClusterIP)
	require.False(t, m.clients.Spec.PublishNotReadyAddresses)
	require.Equal(t, set.VolumeClaimTemplates[0].Name, m.container().VolumeMounts[0].Name)
	require.Contains(t, m.container().Args, "-data="+m.container().VolumeMounts[0].MountPath)
	require.Equal(t, set.Template.Spec.Volumes[0].Name, m.container().VolumeMounts[1].Name)
	require.Equal(t, set.Template.Spec.Volumes[0].Secret.SecretName, m.container().Env[2].ValueFrom.SecretKeyRef.Name)
	require.Contains(t, readExample(t, "Dockerfile"), "-t "+m.container().Image)
}

// Local processes cannot test this, because they always have an address and own their directories.
func TestPodCanListenAndWriteItsVolume(t *testing.T) {
	m := readManifest(t)
	require.Contains(t, m.container().Args, "-listen=0.0.0.0", "a new pod's name does not resolve yet, and port-forward calls localhost")
	security := m.set.Spec.Template.Spec.SecurityContext
	require.NotNil(t, security.RunAsUser)
	require.NotNil(t, security.FSGroup, "a new volume belongs to root")
	require.Contains(t, readExample(t, "Dockerfile"), fmt.Sprintf("USER %d:%d\n", *security.RunAsUser, *security.FSGroup))
}
