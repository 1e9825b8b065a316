package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"

	"github.com/tidemark-io/tidemark/internal/base/bufpool"
	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/listener/admin"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver"
	"github.com/tidemark-io/tidemark/internal/listener/httpapi"
	"github.com/tidemark-io/tidemark/internal/listener/httpapi/produce"
	"github.com/tidemark-io/tidemark/internal/listener/httpapi/tokens"
	"github.com/tidemark-io/tidemark/internal/service/observe"
)

func checkOrigins(c Config) error {
	for _, origin := range c.HTTPOrigins {
		if c.HTTP == "" {
			return errors.New("http-origins is set, but the HTTP listener is off")
		}
		if !admin.IsOrigin(origin) {
			return fmt.Errorf("http-origins takes origins such as https://shop.example.com, without a path or a default port, not %q", origin)
		}
	}
	return nil
}

// openTokens adds the Flight actions that manage API tokens.
func (n *listenerStage) openTokens(actions map[string]flightserver.Action) {
	usage := tokens.StartTracker(n.meta, n.security.Policy().Tokens, n.config.Now, n.log)
	n.security.ObserveTokens(usage.Note)
	n.undo("the usage of tokens", usage.Close)
	countsRepeats := func(name string) bool {
		topic, exists := n.meta.View().Topic(name)
		return exists && n.ingestions.Waits.CountsRepeats(topic.ID)
	}
	s := &tokens.Service{Security: n.security, Propagate: n.propagate, Log: n.log, Usage: usage, CountsRepeats: countsRepeats}
	n.tokens = s
	maps.Copy(actions, map[string]flightserver.Action{
		flightrpc.ActionCreateToken: flightserver.NewAction("Create an API token: {name, write, read, lifetime_ms, webhook, ...}", s.Create),
		flightrpc.ActionListTokens:  flightserver.NewAction("List the API tokens: {}", s.List),
		flightrpc.ActionRevokeToken: flightserver.NewAction("Delete an API token: {name}", s.Revoke),
	})
}

func (n *baseStage) dataAPI(refuse func(w http.ResponseWriter, r *http.Request, status int, message string)) admin.DataAPI {
	return admin.DataAPI{Paths: httpapi.Paths(), Origins: n.config.HTTPOrigins, BeaconPaths: httpapi.BeaconPaths(), WriteError: refuse}
}

// openDataAPI serves the routes by which applications send events and read tables.
func (n *listenerStage) openDataAPI(context.Context) error {
	c := n.config
	if n.http == nil {
		return nil
	}
	topics := topicSource{n.partitionStage}.Topics
	life, end := context.WithCancel(context.Background())
	buffers := bufpool.New(n.memory.Bytes(memplan.IdleBuffers) / 4) // bodies are smaller than Flight's batches
	producer := produce.New(produce.Options{Life: life, NodeID: c.NodeID, Topics: topics, Broker: n.broker, Buffers: buffers, Peer: n.peers.At, Now: c.Now})
	server := httpapi.New(httpapi.Options{
		Life: life, Meta: n.meta, Topics: topics, CreateTopic: n.broker.CreateTopic, Ingestions: n.ingestions, Tables: n.tableService,
		Producer:      producer,
		CreatesTopics: !c.DisableAutoCreateTopics, CreatesTables: !c.Tables.DisableAutoCreate, LocalSQL: n.sql, RemoteSQL: n.remoteSQL,
		Quotas: n.security.Quotas(), Memory: n.memory.NewBudget(memplan.HTTPBodies), Buffers: buffers, Finished: observe.HTTP(n.env.Reg),
		Refused: n.security.NoteRefusal, Now: c.Now,
	})
	n.undo("the HTTP requests for events and reads", func(ctx context.Context) error {
		grace, cancel := context.WithTimeout(ctx, graceTime)
		defer cancel()
		_ = server.Drain(grace) // the requests that remain are answered with 503
		end()
		return nil
	})
	api := n.dataAPI(func(w http.ResponseWriter, r *http.Request, status int, message string) {
		n.security.NoteRefusal(r, message)
		httpapi.WriteError(w, r, status, message)
	})
	n.mount("the HTTP routes for events and reads", api.Routes, server)
	return nil
}
