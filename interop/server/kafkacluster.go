package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
)

// StartKafkaCluster starts Apache Kafka nodes with the ids 1 to size, each a broker and a controller, with Kafka's default
// timeouts. The caller kills the returned servers, even after an error.
func StartKafkaCluster(ctx context.Context, in Install, dir string, size int) (nodes []*Server, err error) {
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
		n, err := NewKafka(in, KafkaOptions{Dir: own, Heap: "1g", voter: address, Settings: map[string]string{
			"node.id": fmt.Sprint(i + 1), "controller.quorum.voters": strings.Join(voters, ","),
			"broker.session.timeout.ms": "9000", "broker.heartbeat.interval.ms": "2000", "log.segment.delete.delay.ms": "0",
			"log.initial.task.delay.ms": "0",
		}})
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
