package command

import (
	"bytes"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

func repositoryFile(t *testing.T, name string) []byte {
	text, err := os.ReadFile("../../../" + name)
	require.NoError(t, err)
	return text
}

// containerConfig returns the settings of a server that is run from the image with these arguments and further variables.
func containerConfig(t *testing.T, args []string, env map[string]string) string {
	_, image, _ := bytes.Cut(repositoryFile(t, "Dockerfile"), []byte("\nFROM scratch"))
	for _, variable := range regexp.MustCompile(`(TIDEMARK_\w+)=(\S+)`).FindAllStringSubmatch(string(image), -1) {
		t.Setenv(variable[1], variable[2])
	}
	for name, value := range env {
		t.Setenv(name, value)
	}
	require.Equal(t, "serve", args[0])
	got := tidemark(t, "", append([]string{"config"}, args[1:]...)...)
	require.Equal(t, ExitOK, got.Code, got.Err)
	require.Empty(t, got.Err, "no warnings")
	require.Regexp(t, `(?m)^insecure-listen +true `, got.Out)
	return got.Out
}

func TestComposeNodesAdvertiseTheirNamesAndPublishedPorts(t *testing.T) {
	var file struct {
		Services map[string]struct {
			Command     string
			Environment map[string]string
			Ports       []string
		}
	}
	require.NoError(t, yaml.Unmarshal(repositoryFile(t, "deploy/compose.yaml"), &file))
	for _, id := range []string{"1", "2", "3"} {
		node := file.Services["node"+id]
		settings := containerConfig(t, strings.Fields(node.Command), node.Environment)
		published := strings.Split(node.Ports[0], ":")
		require.Regexp(t, `(?m)^node.id +`+id+` `, settings)
		require.Regexp(t, `(?m)^kafka-listen +0.0.0.0:9092,0.0.0.0:`+published[2]+` `, settings)
		require.Regexp(t, `(?m)^kafka-advertise +node`+id+`:9092,localhost:`+published[1]+` `, settings)
		require.Regexp(t, `(?m)^flight-advertise +node`+id+`:9123 `, settings)
		require.Contains(t, node.Ports, "127.0.0.1:"+id+"9123:9123")
	}
}

func TestTheFirstPodAdvertisesItsStableName(t *testing.T) {
	var set struct {
		Kind     string
		Metadata struct{ Name string }
		Spec     struct {
			ServiceName string `yaml:"serviceName"`
			Template    struct {
				Spec struct{ Containers []struct{ Args []string } }
			}
		}
	}
	manifests := strings.NewReplacer("$(INDEX)", "0", "$(NAMESPACE)", "prod").Replace(string(repositoryFile(t, "deploy/kubernetes/tidemark.yaml")))
	for documents := yaml.NewDecoder(strings.NewReader(manifests)); set.Kind != "StatefulSet"; {
		require.NoError(t, documents.Decode(&set))
	}
	settings := containerConfig(t, set.Spec.Template.Spec.Containers[0].Args, nil)
	host := set.Metadata.Name + "-0." + set.Spec.ServiceName + ".prod.svc"
	require.Regexp(t, `(?m)^node.id +0 `, settings)
	require.Regexp(t, `(?m)^kafka-advertise +`+host+`:9092 `, settings)
	require.Regexp(t, `(?m)^flight-advertise +`+host+`:9123 `, settings)
}

func TestKubernetesPodsAreRestrictedAndReadyOnlyInSync(t *testing.T) {
	var set struct {
		Kind string
		Spec struct {
			Template struct{ Spec map[string]any }
		}
	}
	for documents := yaml.NewDecoder(bytes.NewReader(repositoryFile(t, "deploy/kubernetes/tidemark.yaml"))); set.Kind != "StatefulSet"; {
		require.NoError(t, documents.Decode(&set))
	}
	type object = map[string]any
	pod := set.Spec.Template.Spec
	require.Subset(t, pod["securityContext"], object{"runAsNonRoot": true, "seccompProfile": object{"type": "RuntimeDefault"}})
	for _, forbidden := range []string{"hostNetwork", "hostPID", "hostIPC", "volumes", "initContainers"} {
		require.NotContains(t, pod, forbidden)
	}
	for _, container := range pod["containers"].([]any) {
		c := container.(object)
		require.Equal(t, object{"allowPrivilegeEscalation": false, "capabilities": object{"drop": []any{"ALL"}}}, c["securityContext"])
		require.Subset(t, c["readinessProbe"], object{"httpGet": object{"path": "/insync", "port": 9180}})
	}
}

func TestDisklessPodsClaimNoVolumeAndKeepTopicsInTheStore(t *testing.T) {
	for _, zone := range []string{"eu-west-1a", ""} {
		var set struct {
			Kind string
			Spec struct {
				Claims   []any `yaml:"volumeClaimTemplates"`
				Template struct {
					Spec struct {
						Containers []struct{ Args []string }
						Volumes    []map[string]any
					}
				}
			}
		}
		variables := strings.NewReplacer("$(INDEX)", "0", "$(NAMESPACE)", "prod")
		manifests := variables.Replace(string(repositoryFile(t, "deploy/kubernetes/diskless.yaml")))
		for documents := yaml.NewDecoder(strings.NewReader(manifests)); set.Kind != "StatefulSet"; {
			require.NoError(t, documents.Decode(&set))
		}
		pod := set.Spec.Template.Spec
		require.Empty(t, set.Spec.Claims)
		require.Equal(t, []map[string]any{{"name": "data", "emptyDir": map[string]any{}}}, pod.Volumes)
		settings := containerConfig(t, pod.Containers[0].Args, map[string]string{"TIDEMARK_BROKER_RACK": zone})
		require.Regexp(t, `(?m)^diskless +true`, settings)
		require.Regexp(t, `(?m)^broker.rack +`+zone, settings)
	}
}
