//go:build peers

package deploy

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/etcdserver"
)

const (
	chart          = "deploy/helm/tidemark"
	kubernetesPage = "docs/running-it/kubernetes.md"
	insideAddress  = "tidemark.tidemark.svc:9092"
)

// prepareNamespace makes the namespace and the Secret of the store.
func (k *kubernetes) prepareNamespace() {
	k.follow(blocks(k.t, kubernetesPage, "## Install the chart")[0])
}

// fewPartitions spares the machine of the tests the 50 of each internal topic.
const fewPartitions = `{"offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}`

func (k *kubernetes) install(values ...string) {
	k.prepareNamespace()
	run(k.t, "helm", "install", "tidemark", chart, "--wait", "--set-json", "settings="+fewPartitions,
		"--set", strings.Join(append(values, "store="+k.store.url), ","))
	k.awaitHealthy()
}

// roll requires that the commands restart every pod once, and one at a time.
func (k *kubernetes) roll(commands string) {
	k.t.Helper()
	k.kubelet.takeCounts()
	k.follow(commands)
	starts, mostUnready := k.kubelet.takeCounts()
	require.Equal(k.t, 3, starts)
	require.Equal(k.t, 1, mostUnready)
	k.awaitHealthy()
}

const restart = "kubectl rollout restart statefulset/tidemark\nkubectl rollout status statefulset/tidemark --timeout 10m"

func evict(name string, dryRun ...string) error {
	eviction := object{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": object{"name": name}, "deleteOptions": object{"dryRun": dryRun}}
	return callAPI(http.MethodPost, inNamespace+"/pods/"+name+"/eviction", eviction, nil)
}

func TestAnEmptyNamespaceGetsAClusterThatIsBackedUpUpgradedAndRecovered(t *testing.T) {
	k := startKubernetes(t)
	t.Setenv("PASSWORD", "a-long-password")
	t.Setenv("NEW_IMAGE", "localhost/tidemark:2")
	section := func(heading string) string { return strings.Join(blocks(t, kubernetesPage, heading), "\n") }
	k.follow(section("## Install the chart"))
	status := k.awaitHealthy()
	for _, want := range []string{"zone-a", "zone-b", "zone-c", "3 voters, 1 may fail"} {
		require.Contains(t, status, want)
	}
	require.Contains(t, k.follow(section("## Connect a client")), `{"n": -1}`)
	_, err := try(t.Context(), "", binary, "topic", "create", "mine", "--server", insideAddress, "--tls-ca", k.work+"/ca.pem", "--user", "shop:a-long-password")
	require.ErrorContains(t, err, "authoriz")
	require.Regexp(t, `min.insync.replicas +2`, k.tidemark("", "topic", "describe", "orders", "--config=all"))

	k.tidemark("", "topic", "create", "clicks", "--partitions=3", "--config=tidemark.storage=object")
	k.follow(section("## Back up"))
	generated := func() []string {
		return []string{secret(t, "tidemark-tls", "ca.crt"), secret(t, "tidemark-etcd", "ca.crt"), secret(t, "tidemark-admin", "password")}
	}
	before, certificate := generated(), secret(t, "tidemark-tls", "tls.crt")
	require.NotEqual(t, before[0], before[1], "etcd has an authority of its own")
	l := startLoad(t, asAdmin(t, insideAddress), "orders", "clicks")
	k.roll(section("## Upgrade"))
	require.Equal(t, before, generated())
	require.NotEqual(t, certificate, secret(t, "tidemark-tls", "tls.crt"), "an upgrade renews it")

	await(t, time.Minute, func() error { return evict("tidemark-1") })
	require.ErrorContains(t, evict("tidemark-2", "All"), "disruption budget")
	await(t, 5*time.Minute, func() error { return evict("tidemark-2", "All") })
	records := l.finish() + 1

	recovery := blocks(t, kubernetesPage, "## Recover the metadata")[0]
	fromBackup := strings.Replace(recovery, "exec tidemark-0 -- /tidemark recover --execute", "exec -i tidemark-0 -- /tidemark restore - --execute <tidemark.meta", 1)
	require.NotEqual(t, recovery, fromBackup)
	for _, commands := range []string{fromBackup, recovery} {
		k.follow(commands)
		k.awaitHealthy()
		read := k.tidemark("", "consume", "orders", "--until-end") + k.tidemark("", "consume", "clicks", "--until-end")
		require.Equal(t, records, strings.Count(read, "\n"))
	}
}

func TestPodsWithoutVolumesServeOutsideClientsThroughARollingRestart(t *testing.T) {
	k := startKubernetes(t)
	etcd, err := etcdserver.Start(t.TempDir())
	require.NoError(t, err)
	t.Cleanup(etcd.Close)
	k.kubelet.locked(func() { k.kubelet.outside = true })
	k.install("diskless=true", "etcd.url=etcd://"+forward(t, etcd.Addr())+"/prod", "external.domain=kafka.example")
	require.Empty(t, run(t, "kubectl", "get", "pvc", "--output=name"))
	require.Equal(t, "LoadBalancer 9094 9123 9180", run(t, "kubectl", "get", "service/tidemark-2", "--output=jsonpath={.spec.type} {.spec.ports[*].port}"))

	k.tidemark("", "topic", "create", "clicks", "--partitions=6")
	l := startLoad(t, asAdmin(t, "tidemark-0.kafka.example:9094"), "clicks")
	flight := []string{
		"--flight", "tidemark-1.kafka.example:9123", "--tls-ca", writeFile(t, k.work+"/ca.pem", secret(t, "tidemark-tls", "ca.crt"), 0o644),
		"--user", "admin:" + secret(t, "tidemark-admin", "password"),
	}
	run(t, binary, append([]string{"table", "create", "trips", "--schema", "n int64", "--primary-key", "n", "--buckets", "6"}, flight...)...)
	rows := "n\n"
	for n := range 100 {
		rows += fmt.Sprintln(n)
	}
	feed(t, rows, binary, append([]string{"write", "trips"}, flight...)...)

	k.roll("helm upgrade tidemark " + chart + " --reuse-values --set settings.log-format=json --wait --timeout 10m")
	l.finish()
	require.ElementsMatch(t, strings.Fields(rows), strings.Fields(run(t, binary, append([]string{"read", "trips", "--format", "csv"}, flight...)...)))
}

func TestThePlainManifestsRunWithSecretsFromOpenSSL(t *testing.T) {
	k := startKubernetes(t)
	k.prepareNamespace()
	k.follow(blocks(t, kubernetesPage, "### Your own Secrets")[0])
	k.follow(blocks(t, kubernetesPage, "## Without Helm")[0])
	k.awaitHealthy()
	require.Equal(t, "localhost/tidemark:1", run(t, "kubectl", "get", "pod/tidemark-0", "--output=jsonpath={.spec.containers[0].image}"))
	require.Equal(t, "etcd-tidemark-0 etcd-tidemark-1 etcd-tidemark-2", run(t, "kubectl", "get", "pvc", "--output=jsonpath={.items[*].metadata.name}"))
	k.tidemark("", "topic", "create", "clicks", "--partitions=6")
	l := startLoad(t, asAdmin(t, insideAddress), "clicks")
	k.roll(restart)

	k.follow("kubectl delete pvc etcd-tidemark-0\nkubectl delete pod tidemark-0") // it founded the cluster
	k.follow("kubectl wait --for create pod/tidemark-0 --timeout 5m\nkubectl wait --for condition=Ready pod/tidemark-0 --timeout 5m")
	require.Contains(t, k.awaitHealthy(), "3 voters, 1 may fail")
	l.finish()
}

func TestAnOpenClusterGrowsShrinksAndOutlivesItsRelease(t *testing.T) {
	k := startKubernetes(t)
	values := "tls.enabled=false,replicas=1,etcd.voters=1"
	k.prepareNamespace()
	run(t, "helm", "install", "tidemark", chart, "--wait", "--set", values)
	k.tidemark("", "topic", "create", "orders", "--partitions=2", "--replicas=1")
	k.tidemark("a\nb\n", "produce", "orders")
	awaitStatus := func(want string) {
		await(t, 3*time.Minute, func() error {
			status, err := try(t.Context(), "", binary, "cluster", "--server", insideAddress)
			if err == nil && !strings.Contains(status, want) {
				err = fmt.Errorf("the cluster says:\n%s", status)
			}
			return err
		})
	}
	run(t, "helm", "upgrade", "tidemark", chart, "--wait", "--set", values+",replicas=2")
	awaitStatus("tidemark-1.")
	k.tidemark("", "cluster", "rebalance")
	k.tidemark("", "cluster", "drain", "1")
	run(t, "helm", "upgrade", "tidemark", chart, "--wait", "--set", values)
	run(t, "kubectl", "wait", "--for=delete", "pod/tidemark-1", "--timeout=5m")
	await(t, 5*time.Minute, func() error { // the controller may not have noted the stop yet
		_, err := try(t.Context(), "", filepath.Join(k.kubelet.scripts, "tidemark-0"), "/tidemark", "cluster", "remove", "1")
		return err
	})

	run(t, "helm", "uninstall", "tidemark", "--wait")
	run(t, "kubectl", "wait", "--for=delete", "pod/tidemark-0", "--timeout=5m")
	run(t, "helm", "install", "tidemark", chart, "--wait", "--set", values)
	awaitStatus("\nhealthy\n")
	require.ElementsMatch(t, []string{"a", "b"}, strings.Fields(k.tidemark("", "consume", "orders", "--until-end")))
}

func TestThePlainManifestsAreThoseOfTheChart(t *testing.T) {
	dir := t.TempDir()
	run(t, "scripts/manifests.sh", dir)
	for _, name := range []string{"tidemark.yaml", "diskless.yaml"} {
		require.Equal(t, readFile(t, filepath.Join(dir, name)), readFile(t, "deploy/kubernetes/"+name), "run scripts/manifests.sh")
	}
}

func installCRDs(t *testing.T) {
	run(t, "kubectl", "create", "--filename", install.Path("crds"))
	run(t, "kubectl", "wait", "--for=condition=Established", "crd", "--all", "--timeout=5m")
}

func TestTheAPIServerAcceptsEveryVariant(t *testing.T) {
	startAPIServer(t)
	installCRDs(t)
	run(t, "helm", "lint", "--strict", chart)
	apply := []string{"apply", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "--output=name", "--filename"}
	run(t, "kubectl", append(apply, "deploy/kubernetes/tidemark.yaml")...)
	const monitoring = "monitoring.podMonitor=true,monitoring.rules=true,monitoring.dashboard=true,monitoring.labels.release=kps"
	for values, want := range map[string][]string{
		"tls.source=cert-manager,external.domain=a.example,external.loadBalancerSourceRanges={10.0.0.0/8}": {"certificate.cert-manager.io/prod-tls-ca", "service/prod-2"},
		"tls.source=cert-manager,tls.issuerRef.name=ours,tls.issuerRef.kind=ClusterIssuer,postgres=true":   {"issuer.cert-manager.io/prod-etcd-ca"},
		"tls.secretName=mine,replicas=7,etcd.voters=5,volume.storageClass=fast," + monitoring:              {"secret/prod-etcd", "prometheusrule.monitoring.coreos.com/prod"},
		"tls.enabled=false,etcd.url=etcds://etcd:2379/prod,etcd.secretName=client," + monitoring:           {"podmonitor.monitoring.coreos.com/prod", "configmap/prod-dashboard"},
		"extraVolumes[0].name=a,extraVolumes[0].configMap.name=a,extraVolumeMounts[0].name=a,extraVolumeMounts[0].mountPath=/a," +
			"podSecurityContext.runAsUser=null,networkPolicy.clients[0].ipBlock.cidr=10.0.0.0/8": {"networkpolicy.networking.k8s.io/prod"},
		"onePerMachine=false,nodeSelector.a=b,tolerations[0].operator=Exists,priorityClassName=high,imagePullSecrets[0].name=c," +
			"podLabels.d=e,podAnnotations.f=g,serviceAccount.annotations.h=i,envSecret=j": {"statefulset.apps/prod"},
	} {
		accepted := feed(t, run(t, "helm", "template", "prod", chart, "--set", values), "kubectl", append(apply, "-")...)
		require.Subset(t, strings.Fields(accepted), want, values)
		require.Equal(t, strings.Contains(values, "domain"), slices.Contains(strings.Fields(accepted), "certificate.cert-manager.io/prod-tls-ca"), values)
	}
}

func TestTheChartRefusesValuesThatCannotWork(t *testing.T) {
	for values, want := range map[string]string{
		"replica=5":          "replica",
		"etcd.voters=2":      "voters",
		"replicas=2":         "etcd.voters is more than replicas",
		"diskless=true":      "diskless needs a store",
		"walStore=s3://fast": "walStore needs a store",
		"settings.store=s3":  "settings has store",
		"tls.enabled=false,external.domain=a.example": "needs tls.enabled",
		"tls.issuerRef.name=ours":                     "needs tls.source=cert-manager",
		"tls.secretName=one,tls.extraNames={a}":       "have no effect",
		"tls.secretName=one,etcd.secretName=one":      "an authority of its own",
		"maintenance=true,etcd.url=etcd://a:1":        "only the embedded etcd",
	} {
		_, err := try(t.Context(), "", "helm", "template", "tidemark", chart, "--set", values)
		require.ErrorContains(t, err, "Error: ", values)
		_, message, _ := strings.Cut(err.Error(), "Error: ")
		require.Contains(t, message, want, values)
	}
}
