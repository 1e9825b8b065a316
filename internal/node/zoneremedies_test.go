package node_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/trafficapi"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
)

// remedies returns what `cluster traffic` advises, by client id. Followers and relays are named by their kind of traffic.
func (z *zones) remedies() map[string]string {
	flows, err := trafficapi.Fetch(z.u.ctx, z.u.client)
	require.NoError(z.t, err)
	remedies := map[string]string{}
	for _, f := range flows {
		switch {
		case f.Topic != "t":
		case f.Kind == "replicate" || f.Kind == "relay":
			remedies[f.Kind] = f.Remedy
		default:
			remedies[f.Client] = f.Remedy
		}
	}
	return remedies
}

// advised is a client on a machine in zone-1, whose user follows the remedies.
type advised struct {
	*zones
	idRack, rack string
	runs         int
}

// run returns the remedy for a new client, which is empty if none of its records cross.
func (a *advised) run(work func(options ...kgo.Opt)) string {
	a.runs++
	id := fmt.Sprint("app-", a.runs, a.idRack)
	work(kgo.ClientID(id), kgo.Rack(a.rack))
	return a.remedies()[id]
}

// follow takes one step after the other, and checks that each was the remedy and that the last ends the traffic.
func (a *advised) follow(work func(options ...kgo.Opt), steps ...string) {
	actions := map[string]func(){
		"end the producer's client.id with ,rack=ZONE":             func() { a.idRack = ",rack=zone-9" }, // with a mistake
		"or set tidemark.zone.networks":                            func() { a.set(backend.ZoneNetworks, "127.0.0.0/8=zone-1") },
		"correct the client's zone":                                func() { a.idRack = ",rack=zone-1" },
		"tidemark topic move t --to object":                        func() { a.u.moveSimulated("t") },
		"remove the client from the cluster's tidemark.zone.tools": func() { a.set(backend.ZoneTools, "") },
		"add the topic to the cluster's tidemark.zone.writes":      func() { a.set(backend.ZoneWrites, "t") },
		"give each partition a replica in every zone":              func() { a.reassign("t", 3, 2, 3, 1) },
		"set client.rack in the consumer":                          func() { a.rack = "zone-1" },
		"end its client.id with ,rack=ZONE and list the topic in tidemark.zone.writes": func() {
			a.idRack = ",rack=zone-1"
			a.set(backend.ZoneWrites, "t")
		},
	}
	for _, step := range steps {
		require.Contains(a.t, a.run(work), step)
		actions[step]()
	}
	require.Empty(a.t, a.run(work))
}

func (a *advised) write(options ...kgo.Opt) { a.writeSteadily(a.userIn(1, options...), "t", 3, 2) }

func (a *advised) read(options ...kgo.Opt) {
	u := a.userIn(1, append(options, kgo.ConsumeTopics("t"))...)
	a.expectSteady(u, 3, 2)
	u.client.Close()
}

func TestFollowingTheRemediesKeepsAProducerInItsZone(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		a := &advised{zones: startZones(t, node.Config{})}
		require.NoError(t, a.u.create("t", 3))
		a.set(backend.ZoneTools, "app-*")
		a.write()
		require.Contains(t, a.remedies()["replicate"], "tidemark topic move t --to object")
		a.follow(a.write, "end the producer's client.id with ,rack=ZONE", "correct the client's zone", "tidemark topic move t --to object",
			"remove the client from the cluster's tidemark.zone.tools", "add the topic to the cluster's tidemark.zone.writes")
		for _, client := range []string{"replicate", "app-5,rack=zone-1"} {
			require.Contains(t, a.remedies()[client], "none is needed", "what has been done is not advised")
		}
		require.Contains(t, a.remedies()["tidemark-node-1,rack=zone-1"], "too few to pay")

		a.reassign("t", 3, 2, 3)
		a.follow(a.write, "give each partition a replica in every zone")
		a.idRack = ""
		a.follow(a.write, "or set tidemark.zone.networks")

		<-time.After(10 * time.Minute)
		a.write()
		require.Equal(t, []string{"tidemark-node-1,rack=zone-1"}, slices.Collect(maps.Keys(a.remedies())), "no follower copies the records")
	})
}

func TestFollowingTheRemediesKeepsAConsumerInItsZone(t *testing.T) {
	for _, storage := range []string{"disk", "object"} {
		t.Run(storage, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				a := &advised{zones: startZones(t, node.Config{})}
				require.NoError(t, a.u.create("t", 3, "tidemark.storage="+storage))
				a.reassign("t", 3, 2, 3)
				a.write()
				a.follow(a.read, "set client.rack in the consumer", "give each partition a replica in every zone")
				if storage == "object" {
					a.rack = ""
					a.follow(a.read, "end its client.id with ,rack=ZONE and list the topic in tidemark.zone.writes")
				}
			})
		})
	}
}

func TestARelayThatCanReadTheStoreAgainCarriesNoRecordsBetweenZones(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		a := &advised{zones: startZones(t, node.Config{}), rack: "zone-1"}
		require.NoError(t, a.u.create("t", 3, objectStorage))
		a.disk.refuses.Store(true)
		a.write()
		a.run(a.read)
		require.Positive(t, a.disk.reads.Load())
		require.Contains(t, a.remedies()["relay"], "it cannot read the store")
		a.disk.refuses.Store(false)
		<-time.After(10 * time.Minute)
		require.Empty(t, a.run(a.read))
		require.Empty(t, a.remedies())
	})
}

func TestAMemberInEachZoneReadsACompactedTopicWithoutCrossing(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		z := startZones(t, node.Config{})
		require.NoError(t, z.u.create("t", 3, objectStorage, "cleanup.policy=compact"))
		join := func(name string, zone int32) *topicUser {
			return z.userIn(zone, kgo.ClientID(name), kgo.ConsumerGroup(name), kgo.ServerSideBalancer(), kgo.ConsumeTopics("t"))
		}
		alone, members := join("alone", 1), []*topicUser{join("spread", 1), join("spread", 2), join("spread", 3)}
		<-time.After(time.Minute)
		for p := range int32(3) {
			require.NoError(t, z.u.client.ProduceSync(z.u.ctx, &kgo.Record{Topic: "t", Partition: p, Key: []byte("k")}).FirstErr())
		}
		alone.poll(3)
		for _, u := range members {
			u.poll(1)
		}
		remedies := z.remedies()
		require.Contains(t, remedies["alone"], "run a member of the group in each zone, with client.rack")
		require.NotContains(t, remedies, "spread")
	})
}
