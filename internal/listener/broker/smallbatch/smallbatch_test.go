package smallbatch

import (
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/backend"
)

func blocked(id string, batchBytes int) backend.ProducerBlocked {
	remote := &net.TCPAddr{IP: net.IPv4(10, 0, 0, 7), Port: 4000}
	return backend.ProducerBlocked{Remote: remote, ClientID: id, Topic: "clicks", LargestBatch: batchBytes}
}

func TestOnlyAProducerThatKeepsWaitingWithSmallBatchesIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		w := New(slog.New(slog.NewTextHandler(&log, nil)))
		report := w.Events(backend.Events{}).ProducerBlocked
		for second := range 600 {
			report(blocked("default", 16_000))
			report(blocked("tuned", 900_000))
			report(blocked("trickle", 120))
			if second%10 == 0 {
				report(blocked("bursts", 2000))
			}
			<-time.After(time.Second)
		}
		require.Equal(t, []Client{{ID: "default", Host: "10.0.0.7", Topic: "clicks", BatchBytes: 16_000}}, w.Clients())
		require.Equal(t, 1, strings.Count(log.String(), "\n"))
		require.Contains(t, log.String(), "client=default host=10.0.0.7 topic=clicks")
		require.Contains(t, log.String(), "batch.size=")

		<-time.After(period)
		require.Empty(t, w.Clients())
	})
}

func TestClientsWithEverNewIDsTakeBoundedRoomAndAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := New(slog.New(slog.DiscardHandler))
		report := w.Events(backend.Events{}).ProducerBlocked
		for i := range 2 * maxClients {
			report(blocked(fmt.Sprint(i), 2000))
		}
		require.Len(t, w.clients, maxClients)

		<-time.After(3 * period)
		report(blocked("later", 2000))
		require.Len(t, w.clients, 1)
	})
}

func TestAProducerIsNamedForEachTopicThatHeldItUpLately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := New(slog.New(slog.DiscardHandler))
		report := w.Events(backend.Events{}).ProducerBlocked
		send := func(topics ...string) {
			for range 2 * period / time.Second {
				for _, topic := range topics {
					e := blocked("default", 16_000)
					e.Topic = topic
					report(e)
				}
				<-time.After(time.Second)
			}
		}
		send("clicks", "views")
		require.Len(t, w.Topic("clicks"), 1)
		require.Contains(t, w.Topic("views")[0].String(), `producer "default" at 10.0.0.7`)
		require.Empty(t, w.Topic("orders"))
		send("views")
		require.Empty(t, w.Topic("clicks"))
	})
}
