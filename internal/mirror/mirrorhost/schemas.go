package mirrorhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/schema"
	"github.com/tidemark-io/tidemark/internal/schema/registryclient"
)

// schemaInterval is how often the source's registry is read, which takes two requests for each subject.
const schemaInterval = 30 * time.Second

// schemaSync copies a registry. It belongs to whoever has the worker's turn.
type schemaSync struct {
	// imported says of each version that was copied whether it was soft-deleted then.
	imported map[subjectVersion]bool
	last     time.Time
	err      error
}

type subjectVersion struct {
	subject string
	version int32
}

// syncSchemas copies new versions of schemas with their ids. Unless now is set, it does so only every schemaInterval.
func (w *worker) syncSchemas(ctx context.Context, now bool) error {
	s := &w.schemas
	if w.Spec.Registry == "" || !now && time.Since(s.last) < schemaInterval {
		return s.err
	}
	s.last, s.err = time.Now(), w.copySchemas(ctx)
	if s.err != nil {
		s.err = fmt.Errorf("copying schemas: %w", s.err)
	}
	return s.err
}

func (w *worker) copySchemas(ctx context.Context) error {
	address, err := url.Parse(w.Spec.Registry)
	if err != nil {
		return err
	}
	if user, password, ok := strings.Cut(w.secrets.RegistryLogin, ":"); ok {
		address.User = url.UserPassword(user, password)
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment}
	defer transport.CloseIdleConnections()
	if transport.TLSClientConfig, err = w.secrets.RegistryTLSConfig(); err != nil {
		return err
	}
	versions, readErr := w.schemas.changed(ctx, registryclient.New(address.String(), &http.Client{Transport: transport}))
	if failed, ok := errors.AsType[*url.Error](readErr); ok { // its text has the user's name
		readErr = fmt.Errorf("%s: %w", w.Spec.Registry, failed.Err)
	}
	return cmp.Or(readErr, w.schemas.store(ctx, versions, w.host.ImportSchema))
}

// changed reads the versions that are not here as they are in the source. With an error, it returns some of them.
func (s *schemaSync) changed(ctx context.Context, source *registryclient.Client) (found []schema.Version, err error) {
	subjects, err := source.Subjects(ctx, true)
	if err != nil {
		return nil, err
	}
	live, err := source.Subjects(ctx, false)
	if err != nil {
		return nil, err
	}
	for _, subject := range subjects {
		all, err := source.Versions(ctx, subject, true)
		var kept []int32
		if err == nil && slices.Contains(live, subject) {
			kept, err = source.Versions(ctx, subject, false)
		}
		if err != nil {
			return found, err
		}
		for _, number := range all {
			deleted := !slices.Contains(kept, number)
			if was, ok := s.imported[subjectVersion{subject, number}]; ok && was == deleted {
				continue
			}
			v, err := source.Version(ctx, subject, number)
			if err != nil {
				return found, err
			}
			v.Subject, v.Version, v.Deleted = subject, number, deleted
			found = append(found, v)
		}
	}
	return found, nil
}

// store imports versions, those that others refer to first.
func (s *schemaSync) store(ctx context.Context, versions []schema.Version, importSchema func(context.Context, schema.Version) error) error {
	if s.imported == nil {
		s.imported = map[subjectVersion]bool{}
	}
	slices.SortStableFunc(versions, func(a, b schema.Version) int { return cmp.Compare(a.ID, b.ID) })
	for {
		var left []schema.Version
		var first error
		for _, v := range versions {
			if err := importSchema(ctx, v); err != nil {
				left = append(left, v)
				first = cmp.Or(first, fmt.Errorf("version %d of subject %q: %w", v.Version, v.Subject, err))
				continue
			}
			s.imported[subjectVersion{v.Subject, v.Version}] = v.Deleted
		}
		if len(left) == 0 || len(left) == len(versions) {
			return first
		}
		versions = left
	}
}
