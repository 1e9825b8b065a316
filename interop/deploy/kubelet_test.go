//go:build peers

package deploy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

const inNamespace = "/api/v1/namespaces/tidemark"

// kubelet stands in for the kubelets, DNS and load balancers of the namespace tidemark. It runs each scheduled pod from the image, as the
// API server describes it, probes it, and reports its state. A container that ends by itself or fails its liveness probe fails the test.
type kubelet struct {
	t     *testing.T
	image *image
	dir   string
	// scripts has one for each pod, which runs its arguments inside it.
	scripts string

	mu      sync.Mutex
	pods    map[string]*runningPod // by name
	down    map[string]bool        // pods whose machine has failed
	outside bool                   // the tests' clients resolve only the names outside Kubernetes
	starts  int
	// mostUnready is the largest number of pods that were not ready at one time, since it was last read.
	mostUnready int
}

// runningPod is guarded by the kubelet's mutex.
type runningPod struct {
	pod      pod
	address  string
	ready    bool
	deleting bool
}

func startKubelet(t *testing.T) *kubelet {
	built, err := builtImage()
	require.NoError(t, err)
	k := &kubelet{t: t, image: built, dir: t.TempDir(), scripts: t.TempDir(), pods: map[string]*runningPod{}, down: map[string]bool{}}
	var running sync.WaitGroup
	running.Go(func() {
		seen := map[string]bool{}
		for pause(t.Context(), 500*time.Millisecond) {
			var pods struct{ Items []pod }
			if !k.check(callAPI(http.MethodGet, inNamespace+"/pods", nil, &pods)) {
				return
			}
			for _, p := range pods.Items {
				if p.Spec.NodeName != "" && !seen[p.Metadata.UID] {
					seen[p.Metadata.UID] = true
					running.Go(func() { k.check(k.runPod(t.Context(), p)) })
				}
			}
			k.observe(pods.Items)
			k.check(k.publishNames())
		}
	})
	t.Cleanup(running.Wait)
	return k
}

func (k *kubelet) check(err error) bool {
	if err != nil {
		k.t.Error("kubelet:", err)
	}
	return err == nil
}

// pause reports whether the time passed before ctx ended.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

func (k *kubelet) locked(f func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	f()
}

func (k *kubelet) observe(pods []pod) {
	k.mu.Lock()
	defer k.mu.Unlock()
	unready := 0
	for _, p := range pods {
		r := k.pods[p.Metadata.Name]
		if r != nil && r.pod.Metadata.UID == p.Metadata.UID {
			r.deleting = p.Metadata.DeletionTimestamp != ""
		}
		if r == nil || !r.ready || r.deleting {
			unready++
		}
	}
	k.mostUnready = max(k.mostUnready, unready)
}

// takeCounts returns what has happened since its last call.
func (k *kubelet) takeCounts() (starts, mostUnready int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	starts, mostUnready = k.starts, k.mostUnready
	k.starts, k.mostUnready = 0, 0
	return starts, mostUnready
}

// setDown kills a pod's process and keeps it dead, or lets it start again.
func (k *kubelet) setDown(name string, down bool) { k.locked(func() { k.down[name] = down }) }

// publishNames gives each pod the names that the Services which select it would.
func (k *kubelet) publishNames() error {
	var services struct {
		Items []struct {
			Metadata metadata
			Spec     struct {
				Selector                 map[string]string
				PublishNotReadyAddresses bool
			}
		}
	}
	if err := callAPI(http.MethodGet, inNamespace+"/services", nil, &services); err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	var inside, outside []string
	for _, s := range services.Items {
		for name, r := range k.pods {
			if !r.pod.Metadata.hasLabels(s.Spec.Selector) || (!s.Spec.PublishNotReadyAddresses && (!r.ready || r.deleting)) {
				continue
			}
			service := s.Metadata.Name + ".tidemark.svc"
			inside = append(inside, r.address+" "+service)
			if r.pod.Spec.Subdomain == s.Metadata.Name {
				inside = append(inside, r.address+" "+name+"."+service)
			}
			if public := s.Metadata.Annotations["external-dns.alpha.kubernetes.io/hostname"]; public != "" {
				outside = append(outside, r.address+" "+public)
			}
		}
	}
	all := slices.Concat(inside, outside)
	if !k.outside {
		outside = all
	}
	return errors.Join(writeHosts(podHosts(), all), writeHosts(clientHosts(), outside))
}

// runPod returns when the pod is deleted or ctx ends.
func (k *kubelet) runPod(ctx context.Context, p pod) error {
	network, err := newPodNetwork()
	if err != nil {
		return err
	}
	box, err := newSandbox(filepath.Join(k.dir, p.Metadata.UID), k.image, p, network, filepath.Join(k.scripts, p.Metadata.Name))
	if err != nil {
		return errors.Join(err, box.remove())
	}
	r := &runningPod{pod: p, address: network.address}
	k.locked(func() { k.pods[p.Metadata.Name] = r })
	err = k.runContainer(ctx, r, box)
	k.locked(func() { delete(k.pods, p.Metadata.Name) })
	if err = errors.Join(err, box.remove(), network.remove()); err != nil || ctx.Err() != nil {
		return err
	}
	return callAPI(http.MethodDelete, inNamespace+"/pods/"+p.Metadata.Name, object{"gracePeriodSeconds": 0}, nil)
}

func (k *kubelet) runContainer(ctx context.Context, r *runningPod, box sandbox) error {
	name := r.pod.Metadata.Name
	process := server.NewCommand(box.script, box.command...)
	var readiness, liveness *prober
	defer func() {
		_ = process.Kill()
		if k.t.Failed() && readiness != nil {
			out := process.Output()
			k.t.Logf("%s:\n%s", name, out[max(0, len(out)-6000):])
		}
	}()
	for running := false; pause(ctx, 250*time.Millisecond); {
		var down, deleting bool
		k.locked(func() { down, deleting = k.down[name], r.deleting })
		var err error
		switch {
		case deleting:
			grace, cancel := context.WithTimeout(context.Background(), time.Duration(r.pod.Spec.TerminationGracePeriodSeconds)*time.Second)
			defer cancel()
			return process.Stop(grace)
		case down && running:
			running = false
			err = errors.Join(process.Kill(), k.report(r, false))
		case !down && !running:
			running = true
			c := r.pod.Spec.Containers[0]
			readiness, liveness = &prober{probe: c.ReadinessProbe}, &prober{probe: c.LivenessProbe}
			k.locked(func() { k.starts++ })
			err = errors.Join(process.Launch(), k.report(r, false))
		case running:
			err = errors.Join(process.Alive(), k.probe(r, readiness, liveness))
		}
		if err != nil {
			k.t.Fail()
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (k *kubelet) probe(r *runningPod, readiness, liveness *prober) error {
	liveness.run(r.address)
	if liveness.hasFailed() {
		return fmt.Errorf("its liveness probe fails: %w", liveness.last)
	}
	readiness.run(r.address)
	if ready := readiness.last == nil || (r.ready && !readiness.hasFailed()); ready != r.ready {
		return k.report(r, ready)
	}
	return nil
}

func (k *kubelet) report(r *runningPod, ready bool) error {
	k.locked(func() { r.ready = ready })
	condition := object{"type": "Ready", "status": map[bool]string{true: "True", false: "False"}[ready], "lastTransitionTime": time.Now().Format(time.RFC3339)}
	status := object{"phase": "Running", "podIP": r.address, "conditions": []object{condition}}
	return callAPI(http.MethodPatch, inNamespace+"/pods/"+r.pod.Metadata.Name+"/status", object{"status": status}, nil)
}

// prober runs a probe, which may be nil, at its period.
type prober struct {
	probe    *probe
	next     time.Time
	last     error
	failures int // in a row
}

func (p *prober) hasFailed() bool { return p.probe != nil && p.failures >= p.probe.FailureThreshold }

func (p *prober) run(address string) {
	if p.probe == nil || time.Now().Before(p.next) {
		return
	}
	p.next = time.Now().Add(time.Duration(p.probe.PeriodSeconds) * time.Second)
	timeout := time.Duration(p.probe.TimeoutSeconds) * time.Second
	if get := p.probe.HTTPGet; get != nil {
		client := &http.Client{Timeout: timeout, Transport: unverified.Transport}
		p.last = answersOK(client, fmt.Sprint(strings.ToLower(get.Scheme), "://", address, ":", get.Port, get.Path))
	} else {
		var conn net.Conn
		conn, p.last = net.DialTimeout("tcp", fmt.Sprint(address, ":", p.probe.TCPSocket.Port), timeout)
		if p.last == nil {
			_ = conn.Close()
		}
	}
	p.failures++
	if p.last == nil {
		p.failures = 0
	}
}
