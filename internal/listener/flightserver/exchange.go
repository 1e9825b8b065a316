package flightserver

import (
	"context"
	"encoding/json"
	"time"

	"github.com/apache/arrow-go/v18/arrow/flight"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// unreadTimeout is how long a client that does not read its rows can keep other lookups waiting.
const unreadTimeout = 10 * time.Second

// DoExchange is a tail, a lookup or a routing. A path descriptor is a lookup.
func (s *service) DoExchange(stream flight.FlightService_DoExchangeServer) error {
	ctx, cancel := s.o.Tables.Nodes.UntilStopped(stream.Context())
	defer cancel()
	in, first, err := s.receive(ctx, stream)
	if err != nil {
		return err
	}
	command := flightrpc.Lookup{Op: flightrpc.OpLookup, Path: first.FlightDescriptor.GetPath()}
	if first.FlightDescriptor.GetType() != flight.DescriptorPATH {
		text := first.FlightDescriptor.GetCmd()
		if len(text) == 0 {
			text = first.AppMetadata
		}
		var tagged struct{ Op string }
		_ = json.Unmarshal(text, &tagged) // the scan reports a bad document
		if tagged.Op == flightrpc.OpRoute {
			return s.route(ctx, stream, in, first, text)
		}
		if tagged.Op != flightrpc.OpLookup {
			return s.scan(stream, text)
		}
		if command, err = parse[flightrpc.Lookup](text); err != nil {
			return err
		}
	}
	lookup, err := s.o.Tables.Lookups.OpenLookup(ctx, command)
	if err != nil {
		return err
	}
	if err := (output{stream: stream}).Begin(lookup.Schema()); err != nil {
		return err
	}
	keys, err := in.schema(ctx, first)
	if err != nil {
		return err
	}
	if err := lookup.MatchKeys(keys); err != nil {
		return err
	}
	return in.each(ctx, command.Bucket != nil, func(batch input) error {
		var asked flightrpc.LookupLimit
		if command.Bucket != nil {
			_ = json.Unmarshal(batch.metadata, &asked) // clients may send any metadata
		}
		reading, warnings := warning.Collect(withStaleReads(ctx))
		if err := lookup.CheckRead(reading, nil); err != nil {
			return err
		}
		found, err := lookup.Find(ctx, batch.rows, asked.MaxBytes)
		if err != nil {
			return err
		}
		batch.release()
		return sendFound(ctx, stream, found, flightrpc.WithWarnings(nil, warnings.Take()))
	})
}

// sendFound keeps the memory of the rows reserved until they are sent, which SendMsg does not await.
func sendFound(ctx context.Context, stream flight.FlightService_DoExchangeServer, found tableservice.Found, metadata []byte) error {
	var sent func()
	if found.Release != nil {
		unsent, cancel := context.WithTimeout(ctx, unreadTimeout)
		context.AfterFunc(unsent, found.Release)
		sent = cancel
	}
	m, err := arrowbatch.NewMessage(found.Rows, arrowbatch.None)
	if err != nil {
		return err
	}
	frame := flightrpc.BatchFrame(m, metadata)
	frame.Sent = sent
	return stream.SendMsg(frame)
}
