package mirrorhost

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/compat"
	"github.com/tidemark-io/tidemark/internal/format/schema/registryclient"
	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
	"github.com/tidemark-io/tidemark/internal/service/registry"
)

// sourceRegistry reads the schema registry of a source. It is safe for concurrent use.
type sourceRegistry struct {
	address   string // without the login
	client    *registryclient.Client
	transport *http.Transport
}

// openRegistry makes no request yet. The caller closes the registry.
func (c *connection) openRegistry() (*sourceRegistry, error) {
	address, err := url.Parse(c.mirror.Spec.Registry)
	if err != nil {
		return nil, err
	}
	user, password, hasLogin := strings.Cut(c.secrets.RegistryLogin, ":")
	if hasLogin {
		address.User = url.UserPassword(user, password)
	}
	config, err := c.secrets.RegistryTLSConfig()
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: network.Dial, TLSClientConfig: config, MaxIdleConnsPerHost: subjectsAtOnce}
	client := registryclient.New(address.String(), &http.Client{Transport: transport})
	return &sourceRegistry{address: c.mirror.Spec.Registry, client: client, transport: transport}, nil
}

func (r *sourceRegistry) close() { r.transport.CloseIdleConnections() }

// withoutLogin replaces the URL in an error, which has the user's name.
func (r *sourceRegistry) withoutLogin(err error) error {
	failed, hasURL := errors.AsType[*url.Error](err)
	if hasURL {
		return fmt.Errorf("%s: %w", r.address, failed.Err)
	}
	return err
}

// sourceSubject is a subject as the source has it.
type sourceSubject struct {
	name    string
	live    bool    // it has a version that is not soft-deleted
	numbers []int32 // of all its versions
	// unchecked are the versions that are not known to be the same here.
	unchecked []schema.Version
	level     compat.Level // empty if the source does not say
	err       error
}

func (r *sourceRegistry) subjects(ctx context.Context) ([]*sourceSubject, error) {
	all, err := r.client.Subjects(ctx, true)
	if err != nil {
		return nil, r.withoutLogin(err)
	}
	live, err := r.client.Subjects(ctx, false)
	if err != nil {
		return nil, r.withoutLogin(err)
	}
	slices.Sort(all)
	slices.Sort(live)
	var subjects []*sourceSubject
	for _, name := range all {
		_, isLive := slices.BinarySearch(live, name)
		subjects = append(subjects, &sourceSubject{name: name, live: isLive})
	}
	return subjects, nil
}

// read fills in a subject. It leaves out the versions in equal, unless the newest one shows that the subject was deleted and
// registered again, which reuses the numbers of versions.
func (r *sourceRegistry) read(ctx context.Context, s *sourceSubject, equal map[int32]registry.Entry) (err error) {
	defer func() { err = r.withoutLogin(err) }()
	s.numbers, err = r.client.Versions(ctx, s.name, true)
	if err != nil {
		return err
	}
	slices.Sort(s.numbers)
	var kept []int32
	if s.live {
		kept, err = r.client.Versions(ctx, s.name, false)
		if err != nil {
			return err
		}
	}
	confirmed := false
	for _, number := range slices.Backward(s.numbers) {
		deleted := !slices.Contains(kept, number)
		known, isKnown := equal[number]
		unchanged := isKnown && known.Deleted == deleted
		if unchanged && confirmed {
			continue
		}
		v, err := r.client.Version(ctx, s.name, number)
		if err != nil {
			return err
		}
		v.Subject = s.name
		v.Version = number
		v.Deleted = deleted
		if isKnown && known.ID != v.ID {
			equal = nil
		} else if isKnown {
			confirmed = true
		}
		if !unchanged || known.ID != v.ID {
			s.unchecked = append(s.unchecked, v)
		}
	}
	s.level, err = r.client.Compatibility(ctx, s.name)
	if errors.As(err, new(*wire.Error)) { // not every registry has the call, or grants it
		return nil
	}
	return err
}
