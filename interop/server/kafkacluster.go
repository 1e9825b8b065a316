package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"

	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
)

// StartKafkaCluster starts Apache Kafka nodes with the ids 1 to size, each a broker and a controller, with Kafka's default
// timeouts. The caller kills the returned servers, even after an error.
func StartKafkaCluster(ctx context.Context, in Install, dir string, size int) (nodes []*Server, err error) {
	return startKafkaCluster(ctx, in, dir, size, func(int, *KafkaOptions) {})
}

// StartKafkaClusterOn is [StartKafkaCluster] with a small JVM on each machine, and with groups that survive the loss of one.
func StartKafkaClusterOn(ctx context.Context, in Install, dir string, machines ...Machine) ([]*Server, error) {
	const controllerPort = ":9093"
	var voters []string
	for i, m := range machines {
		voters = append(voters, fmt.Sprint(i+1, "@", m.Host, controllerPort))
	}
	return startKafkaCluster(ctx, in, dir, len(machines), func(i int, o *KafkaOptions) {
		o.Heap = ""
		o.machine = machines[i]
		o.voter = machines[i].Host + controllerPort
		o.Settings["controller.quorum.voters"] = strings.Join(voters, ",")
		o.Settings["offsets.topic.replication.factor"] = fmt.Sprint(len(machines))
	})
}

// StartKafkaClusterWithTLS is [StartKafkaCluster] with a further listener on each node, which has TLS and which the replicas use too.
// It returns the addresses of those, and what their clients need.
func StartKafkaClusterWithTLS(ctx context.Context, in Install, dir string, size int) (nodes []*Server, addrs []string, _ *tls.Config, err error) {
	authority := authtest.NewCA(dir)
	pem := authority.Issue("server", authtest.Year).File
	addrs = make([]string, size)
	for i := range addrs {
		if addrs[i], err = FreeAddr(); err != nil {
			return nil, nil, nil, err
		}
	}
	nodes, err = startKafkaCluster(ctx, in, dir, size, func(i int, o *KafkaOptions) {
		o.Listeners = "SSL://" + addrs[i]
		maps.Copy(o.Settings, map[string]string{
			"listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL", "inter.broker.listener.name": "SSL",
			"ssl.keystore.type": "PEM", "ssl.keystore.location": pem, "ssl.truststore.type": "PEM", "ssl.truststore.location": authority.File,
		})
	})
	return nodes, addrs, authority.Client(), err
}

func startKafkaCluster(ctx context.Context, in Install, dir string, size int, adjust func(int, *KafkaOptions)) (nodes []*Server, err error) {
	controllers, voters := make([]string, size), make([]string, size)
	for i := range controllers {
		if controllers[i], err = FreeAddr(); err != nil {
			return nil, err
		}
		voters[i] = fmt.Sprintf("%d@%s", i+1, controllers[i])
	}
	for i, address := range controllers {
		own, err := os.MkdirTemp(dir, "kafka-")
		if err != nil {
			return nodes, err
		}
		o := KafkaOptions{Dir: own, Heap: "1g", voter: address, Settings: map[string]string{
			"node.id": fmt.Sprint(i + 1), "controller.quorum.voters": strings.Join(voters, ","),
			"broker.session.timeout.ms": "9000", "broker.heartbeat.interval.ms": "2000", "log.segment.delete.delay.ms": "0",
			"log.initial.task.delay.ms": "0",
		}}
		adjust(i, &o)
		n, err := NewKafka(in, o)
		if err != nil {
			return nodes, err
		}
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		err = errors.Join(err, n.Launch())
	}
	for i := 0; i < size && err == nil; i++ {
		err = nodes[i].answers(ctx)
	}
	return nodes, err
}
