//go:build peers

package deploy

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/docsteps"
	"github.com/tidemark-io/tidemark/interop/etcdserver"
)

const (
	apiURL   = "https://127.0.0.1:6443"
	apiToken = "token-of-the-tests"
)

// unverified is how the kubelet probes: it checks no certificate.
var unverified = &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}

// callAPI sends body, if any, and decodes the answer into result, if any.
func callAPI(method, path string, body, result any) error {
	var sent bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&sent).Encode(body); err != nil {
			return err
		}
	}
	request, err := http.NewRequest(method, apiURL+path, &sent)
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+apiToken)
	request.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/strategic-merge-patch+json")
	}
	answer, err := unverified.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(answer.Body)
	if answer.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: %s: %s", method, path, answer.Status, text)
	}
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(text, result)
}

// object is a part of a resource.
type object = map[string]any

// Every namespace enforces the restricted Pod Security Standard.
const admission = `apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
  - name: PodSecurity
    configuration:
      apiVersion: pod-security.admission.config.k8s.io/v1
      kind: PodSecurityConfiguration
      defaults: {enforce: restricted, warn: restricted}
`

// startAPIServer starts kube-apiserver, and points helm and kubectl at it.
func startAPIServer(t *testing.T) {
	dir := t.TempDir()
	etcd, err := etcdserver.Start(filepath.Join(dir, "etcd"))
	require.NoError(t, err)
	t.Cleanup(etcd.Close)
	key := filepath.Join(dir, "accounts.key")
	run(t, "openssl", "genrsa", "-out", key, "2048")
	process := launch(t, "kube-apiserver", "--etcd-servers=http://"+etcd.Addr(), "--cert-dir="+dir, "--bind-address=127.0.0.1",
		"--advertise-address="+gateway, "--service-cluster-ip-range=10.78.0.0/24", "--authorization-mode=RBAC",
		"--token-auth-file="+writeFile(t, dir+"/tokens", apiToken+",admin,admin,system:masters\n", 0o600),
		"--service-account-key-file="+key, "--service-account-signing-key-file="+key, "--service-account-issuer="+apiURL,
		"--admission-control-config-file="+writeFile(t, dir+"/admission.yaml", admission, 0o600),
		"--disable-admission-plugins=TaintNodesByCondition,StorageObjectInUseProtection",
		"--feature-gates=PodTopologyLabelsAdmission=true") // on by default from 1.35
	await(t, 5*time.Minute, func() error {
		require.NoError(t, process.Alive())
		return callAPI(http.MethodGet, "/readyz", nil, nil)
	})
	t.Setenv("HOME", dir) // for the caches of both
	t.Setenv("KUBECONFIG", writeFile(t, dir+"/kubeconfig", fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: test,
  clusters: [{name: test, cluster: {server: %q, certificate-authority: %q}}], users: [{name: test, user: {token: %s}}],
  contexts: [{name: test, context: {cluster: test, user: test}}]}`, apiURL, dir+"/apiserver.crt", apiToken), 0o600))
}

// kubernetes is a real control plane with four machines in three zones, and a store. Only the kubelet is a stand-in.
type kubernetes struct {
	t       *testing.T
	kubelet *kubelet
	store   *store
	// work is the directory in which the manual's commands run.
	work string
	// disks are the directories of the persistent volumes.
	disks []string
}

func startKubernetes(t *testing.T) *kubernetes {
	k := &kubernetes{t: t, store: startStore(t), work: t.TempDir()}
	startAPIServer(t)
	common := []string{"--kubeconfig=" + os.Getenv("KUBECONFIG"), "--leader-elect=false", "--secure-port=0"}
	launch(t, "kube-scheduler", common...)
	launch(t, "kube-controller-manager", append(common, "--controllers=statefulset,disruption,persistentvolume-binder,garbagecollector")...)
	for i, zone := range []string{"a", "a", "b", "c"} {
		name := fmt.Sprint("machine-", i)
		size := object{"cpu": "8", "memory": "32Gi", "pods": "10"}
		require.NoError(t, callAPI(http.MethodPost, "/api/v1/nodes", object{
			"metadata": object{"name": name, "labels": object{"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": "zone-" + zone}},
			"status":   object{"capacity": size, "allocatable": size},
		}, nil))
	}
	for i := range 16 {
		k.disks = append(k.disks, t.TempDir())
		require.NoError(t, callAPI(http.MethodPost, "/api/v1/persistentvolumes", object{
			"metadata": object{"name": fmt.Sprint("disk-", i)},
			"spec":     object{"capacity": object{"storage": "100Gi"}, "accessModes": []string{"ReadWriteOnce"}, "hostPath": object{"path": k.disks[i]}},
		}, nil))
	}
	k.kubelet = startKubelet(t)
	require.NoError(t, os.Symlink(filepath.Join(install.Root(), "deploy"), filepath.Join(k.work, "deploy")))
	t.Setenv("IMAGE", "localhost/tidemark:1")
	return k
}

// follow runs commands of the manual. `kubectl exec` goes straight to the stand-in for the kubelet.
func (k *kubernetes) follow(commands string) string {
	k.t.Helper()
	const prelude = `cd "$WORK"
kubectl() {
	[ "$1" = exec ] || { command kubectl "$@"; return; }
	if [ "$2" = -i ]; then input=/dev/stdin; shift; else input=/dev/null; fi
	pod=$2; shift 3
	"$PODS/$pod" "$@" <$input
}
`
	out, err := docsteps.Run(k.t.Context(), prelude+commands, binary, "WORK="+k.work, "PODS="+k.kubelet.scripts)
	require.NoError(k.t, err)
	return out
}

// tidemark runs a command in a pod, as the administrator.
func (k *kubernetes) tidemark(stdin string, args ...string) string {
	k.t.Helper()
	return feed(k.t, stdin, filepath.Join(k.kubelet.scripts, "tidemark-0"), append([]string{"/tidemark"}, args...)...)
}

func (k *kubernetes) awaitHealthy() (status string) {
	k.t.Helper()
	await(k.t, 5*time.Minute, func() (err error) {
		status, err = try(k.t.Context(), "", filepath.Join(k.kubelet.scripts, "tidemark-0"), "/tidemark", "cluster")
		if err == nil && (!strings.Contains(status, "\nhealthy\n") || strings.Contains(status, "none may fail")) {
			return fmt.Errorf("the cluster says:\n%s", status)
		}
		return err
	})
	return status
}

func secret(t *testing.T, name, key string) string {
	t.Helper()
	var found struct{ Data map[string][]byte }
	require.NoError(t, callAPI(http.MethodGet, inNamespace+"/secrets/"+name, nil, &found))
	require.Contains(t, found.Data, key)
	return string(found.Data[key])
}
