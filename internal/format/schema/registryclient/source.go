package registryclient

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"uuid"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
)

var _ schema.Source = (*Client)(nil)

// serialized asks for Protobuf as a descriptor, in which nested messages have the positions that their producer counted.
const serialized = "?format=serialized"

// ByID implements [schema.Source].
func (c *Client) ByID(ctx context.Context, id int32) (*schema.Schema, error) {
	if cached := c.cache.Get(id); cached != nil {
		return cached, nil
	}
	v, err := c.document(ctx, http.MethodGet, "/schemas/ids/"+strconv.Itoa(int(id))+serialized, nil)
	if err != nil {
		return nil, err
	}
	v.ID = id
	return c.parse(ctx, v, 0)
}

// ByGUID implements [schema.Source].
func (c *Client) ByGUID(ctx context.Context, guid uuid.UUID) (*schema.Schema, error) {
	if id, known := c.ids.Load(guid); known {
		return c.ByID(ctx, id.(int32))
	}
	var ids []struct{ ID int32 }
	if err := c.do(ctx, http.MethodGet, "/schemas/guids/"+guid.String()+"/ids", nil, &ids); err != nil {
		return nil, err
	}
	if len(ids) == 0 {
		return nil, fmt.Errorf("%w: GUID %s", schema.ErrNotFound, guid)
	}
	c.ids.Store(guid, ids[0].ID)
	return c.ByID(ctx, ids[0].ID)
}

// Latest implements [schema.Source]. It asks the registry each time.
func (c *Client) Latest(ctx context.Context, subject string) (*schema.Schema, error) {
	return c.version(ctx, subject, wire.Latest)
}

// History implements [schema.Source]. It asks the registry each time.
func (c *Client) History(ctx context.Context, subject string) ([]*schema.Schema, error) {
	numbers, err := c.Versions(ctx, subject, false)
	if err != nil && !errors.Is(err, schema.ErrNotFound) {
		return nil, err
	}
	var versions []*schema.Schema
	for _, number := range numbers[max(len(numbers)-schema.MaxHistory, 0):] {
		parsed, err := c.version(ctx, subject, number)
		if err != nil {
			return nil, err
		}
		versions = append(versions, parsed)
	}
	return versions, nil
}

func (c *Client) version(ctx context.Context, subject string, number int32) (*schema.Schema, error) {
	v, err := c.document(ctx, http.MethodGet, versionPath(subject, number)+serialized, nil)
	if err != nil {
		return nil, err
	}
	return c.parse(ctx, v, 0)
}

// InSubject implements [schema.Source]. It asks the registry each time.
func (c *Client) InSubject(ctx context.Context, subject string, id int32) (bool, error) {
	var subjects []string
	err := c.do(ctx, http.MethodGet, "/schemas/ids/"+strconv.Itoa(int(id))+"/subjects", nil, &subjects)
	if errors.Is(err, schema.ErrNotFound) {
		return false, nil
	}
	return slices.Contains(subjects, subject), err
}

// parse parses a version that is depth references away from the one asked for.
func (c *Client) parse(ctx context.Context, v schema.Version, depth int) (*schema.Schema, error) {
	if cached := c.cache.Get(v.ID); cached != nil {
		return cached, nil
	}
	if depth > schema.MaxReferences {
		return nil, fmt.Errorf("%w: its references form a cycle", schema.ErrInvalid)
	}
	parsed, err := schema.Parse(v.Definition, func(ref schema.Reference) (*schema.Schema, error) {
		imported, err := c.document(ctx, http.MethodGet, versionPath(ref.Subject, ref.Version)+serialized+"&deleted=true", nil)
		if err != nil {
			return nil, err
		}
		return c.parse(ctx, imported, depth+1)
	})
	if err != nil {
		return nil, fmt.Errorf("schema %d: %w", v.ID, err)
	}
	parsed.ID, parsed.GUID = v.ID, v.GUID
	return c.cache.Add(parsed), nil
}
