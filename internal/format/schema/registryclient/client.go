// Package registryclient calls a schema registry with Confluent's REST API: Tidemark's or another.
package registryclient

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
)

const (
	requestTime      = 15 * time.Second
	maxResponseBytes = 128 << 20
)

// Client calls one registry. It is safe for concurrent use. The registry's refusals are [*wire.Error].
type Client struct {
	base  string
	http  *http.Client
	cache schema.Cache
	ids   sync.Map // from uuid.UUID to int32
}

// New returns a client of the registry at a URL. A user and password in it are sent as basic authentication. httpClient may be nil.
func New(base string, httpClient *http.Client) *Client {
	if httpClient == nil {
		httpClient = &http.Client{Transport: network.Transport{}}
	}
	return &Client{base: strings.TrimRight(base, "/"), http: httpClient}
}

func (c *Client) do(ctx context.Context, method, path string, request, response any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	var body []byte
	if request != nil {
		body, _ = json.Marshal(request) // documents always marshal
	}
	r, err := http.NewRequestWithContext(ctx, method, c.base+path, bytes.NewReader(body))
	if err != nil {
		return errBadURL // the cause would quote the password
	}
	r.Header.Set("Content-Type", wire.ContentType)
	answer, err := c.http.Do(r)
	if err != nil {
		return fmt.Errorf("schema registry: %w", err)
	}
	defer answer.Body.Close()
	decoder := json.NewDecoder(io.LimitReader(answer.Body, maxResponseBytes))
	if answer.StatusCode != http.StatusOK {
		refusal := &wire.Error{}
		if decoder.Decode(refusal) != nil || refusal.Code == 0 {
			return fmt.Errorf("%s answers %s; is that a schema registry?", r.URL.Redacted(), answer.Status)
		}
		return refusal
	}
	if err := decoder.Decode(response); err != nil {
		return fmt.Errorf("the answer of %s: %w", r.URL.Redacted(), err)
	}
	return nil
}

var errBadURL = errors.New("the schema registry's URL is not valid")

func subjectPath(subject string) string { return "/subjects/" + url.PathEscape(subject) }

func versionPath(subject string, version int32) string {
	if version == wire.Latest {
		return subjectPath(subject) + "/versions/latest"
	}
	return subjectPath(subject) + "/versions/" + strconv.Itoa(int(version))
}

func (c *Client) document(ctx context.Context, method, path string, request any) (schema.Version, error) {
	var document wire.Schema
	if err := c.do(ctx, method, path, request, &document); err != nil {
		return schema.Version{}, err
	}
	return document.Decode()
}

// Subjects lists the subjects, with or without the soft-deleted ones.
func (c *Client) Subjects(ctx context.Context, deleted bool) (subjects []string, err error) {
	err = c.do(ctx, http.MethodGet, "/subjects?deleted="+strconv.FormatBool(deleted), nil, &subjects)
	return subjects, err
}

// Versions lists a subject's versions, with or without the soft-deleted ones.
func (c *Client) Versions(ctx context.Context, subject string, deleted bool) (versions []int32, err error) {
	err = c.do(ctx, http.MethodGet, subjectPath(subject)+"/versions?deleted="+strconv.FormatBool(deleted), nil, &versions)
	return versions, err
}

// Version returns a version, also if it is soft-deleted, or for [wire.Latest] the newest that is not. Not every registry says
// whether it is deleted: [Client.Versions] does.
func (c *Client) Version(ctx context.Context, subject string, version int32) (schema.Version, error) {
	return c.document(ctx, http.MethodGet, versionPath(subject, version)+"?deleted="+strconv.FormatBool(version != wire.Latest), nil)
}

// LatestVersions returns the newest version of every subject.
func (c *Client) LatestVersions(ctx context.Context) (versions []wire.Schema, err error) {
	err = c.do(ctx, http.MethodGet, "/schemas?latestOnly=true", nil, &versions)
	return versions, err
}

// Definition returns the schema with an id as text, unparsed. Subject and version are not set.
func (c *Client) Definition(ctx context.Context, id int32) (schema.Version, error) {
	v, err := c.document(ctx, http.MethodGet, "/schemas/ids/"+strconv.Itoa(int(id)), nil)
	v.ID = id
	return v, err
}

// Register makes a schema a version of a subject, unless it is one, and returns that version.
func (c *Client) Register(ctx context.Context, subject string, d schema.Definition, normalize bool) (schema.Version, error) {
	request := wire.Encode(schema.Version{Definition: d})
	query := "?normalize=" + strconv.FormatBool(normalize)
	v, err := c.document(ctx, http.MethodPost, subjectPath(subject)+"/versions"+query, request)
	if err != nil || v.Version > 0 {
		return v, err
	}
	return c.document(ctx, http.MethodPost, subjectPath(subject)+query, request) // older registries answer with the id alone
}

// Check asks whether a subject would take a schema.
func (c *Client) Check(ctx context.Context, subject string, d schema.Definition) (verdict wire.Verdict, err error) {
	path := "/compatibility" + subjectPath(subject) + "/versions?verbose=true"
	err = c.do(ctx, http.MethodPost, path, wire.Encode(schema.Version{Definition: d}), &verdict)
	return verdict, err
}

// SetCompatibility sets a subject's level of compatibility.
func (c *Client) SetCompatibility(ctx context.Context, subject, level string) error {
	return c.do(ctx, http.MethodPut, "/config/"+url.PathEscape(subject), map[string]string{"compatibility": level}, new(any))
}

// Delete soft-deletes a version, or with version 0 a subject. With permanent it removes what is soft-deleted.
func (c *Client) Delete(ctx context.Context, subject string, version int32, permanent bool) error {
	path := subjectPath(subject)
	if version != 0 {
		path = versionPath(subject, version)
	}
	return c.do(ctx, http.MethodDelete, path+"?permanent="+strconv.FormatBool(permanent), nil, new(any))
}
