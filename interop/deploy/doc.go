// Package deploy runs what is in deploy/ and the Dockerfile: the image under buildah, the Helm chart under Kubernetes' own control
// plane, and the alerts and the dashboard in Prometheus. `make verify` runs it with the build tag peers.
//
// It needs root. The tests run in network, mount and process namespaces of their own, so they can use the real ports, reach nothing
// outside, and leave nothing behind.
package deploy
