package command

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

// These tests read the manifests that are generated from the Helm chart. interop/deploy runs them.

type podSpec struct {
	SecurityContext map[string]any `yaml:"securityContext"`
	Containers      []struct {
		Args            []string
		Env             []struct{ Name, Value string }
		SecurityContext map[string]any `yaml:"securityContext"`
		ReadinessProbe  map[string]any `yaml:"readinessProbe"`
		LivenessProbe   map[string]any `yaml:"livenessProbe"`
	}
	Volumes []map[string]any
	Other   map[string]any `yaml:",inline"`
}

// manifest has the fields of the StatefulSet and of its ConfigMap.
type manifest struct {
	Kind string
	Data map[string]string
	Spec struct {
		Claims   []struct{ Metadata struct{ Name string } } `yaml:"volumeClaimTemplates"`
		Template struct{ Spec podSpec }
	}
}

func readManifest(t *testing.T, file, kind string) manifest {
	documents := yaml.NewDecoder(bytes.NewReader(repositoryFile(t, "deploy/kubernetes/"+file)))
	for {
		var m manifest
		err := documents.Decode(&m)
		require.NotErrorIs(t, err, io.EOF, "%s has no %s", file, kind)
		require.NoError(t, err)
		if m.Kind == kind {
			return m
		}
	}
}

// firstPodConfig returns the settings of the pod tidemark-0 in a zone.
func firstPodConfig(t *testing.T, file, zone string) string {
	container := readManifest(t, file, "StatefulSet").Spec.Template.Spec.Containers[0]
	env := map[string]string{"POD": "tidemark-0", "TIDEMARK_NODE_ID": "0", "TIDEMARK_BROKER_RACK": zone, "TIDEMARK_CLIENT_PASSWORD": "a-long-password"}
	for _, variable := range container.Env {
		if variable.Value != "" {
			env[variable.Name] = regexp.MustCompile(`\$\(\w+\)`).ReplaceAllStringFunc(variable.Value, func(name string) string {
				return env[strings.Trim(name, "$()")]
			})
		}
	}
	env["TIDEMARK_CONFIG"] = filepath.Join(t.TempDir(), "tidemark.yaml")
	require.NoError(t, os.WriteFile(env["TIDEMARK_CONFIG"], []byte(readManifest(t, file, "ConfigMap").Data["tidemark.yaml"]), 0o600))
	return containerConfig(t, container.Args, env)
}

func TestTheFirstPodIsSecuredAndAdvertisesItsStableName(t *testing.T) {
	settings := firstPodConfig(t, "tidemark.yaml", "")
	const host = "tidemark-0.tidemark-nodes.tidemark.svc"
	require.Regexp(t, `(?m)^node.id +0 `, settings)
	require.Regexp(t, `(?m)^insecure-listen +false `, settings)
	require.Regexp(t, `(?m)^kafka-advertise +`+host+`:9092 `, settings)
	require.Regexp(t, `(?m)^flight-advertise +`+host+`:9123 `, settings)
	require.Regexp(t, `(?m)^http-listen +SASL_SSL://`, settings)
	require.Regexp(t, `(?m)^etcd-voters +0=`+host+`:2379,`, settings)
}

func TestKubernetesPodsAreRestrictedAndReadyOnlyInSync(t *testing.T) {
	type object = map[string]any
	pod := readManifest(t, "tidemark.yaml", "StatefulSet").Spec.Template.Spec
	require.Subset(t, pod.SecurityContext, object{"runAsNonRoot": true, "seccompProfile": object{"type": "RuntimeDefault"}})
	for _, forbidden := range []string{"hostNetwork", "hostPID", "hostIPC", "initContainers"} {
		require.NotContains(t, pod.Other, forbidden)
	}
	for _, volume := range pod.Volumes {
		require.NotContains(t, volume, "hostPath")
	}
	require.Len(t, pod.Containers, 1)
	c := pod.Containers[0]
	require.Equal(t, object{"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": object{"drop": []any{"ALL"}}}, c.SecurityContext)
	require.Equal(t, object{"path": "/insync", "port": 9180, "scheme": "HTTPS"}, c.ReadinessProbe["httpGet"])
	require.Equal(t, object{"path": "/healthz", "port": 9180, "scheme": "HTTPS"}, c.LivenessProbe["httpGet"])
}

func TestDisklessPodsClaimAVolumeOnlyForEtcdAndKeepTopicsInTheStore(t *testing.T) {
	set := readManifest(t, "diskless.yaml", "StatefulSet").Spec
	require.Len(t, set.Claims, 1)
	require.Equal(t, "etcd", set.Claims[0].Metadata.Name)
	require.Contains(t, set.Template.Spec.Volumes, map[string]any{"name": "data", "emptyDir": map[string]any{}})
	for _, zone := range []string{"eu-west-1a", ""} {
		settings := firstPodConfig(t, "diskless.yaml", zone)
		require.Regexp(t, `(?m)^diskless +true`, settings)
		require.Regexp(t, `(?m)^broker.rack +`+zone, settings)
	}
}
