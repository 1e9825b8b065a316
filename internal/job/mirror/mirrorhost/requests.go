package mirrorhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorfetch"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
)

// creationWait is how long a creation waits for the mirror's first topics.
const creationWait = 5 * time.Second

var validName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,99}$`) })

// Handle executes an authorized request. It is a broker.MirrorHandler.
func (h *Host) Handle(ctx context.Context, req *mirrorapi.Request) (resp *mirrorapi.Response, err error) {
	if _, err := h.options.Meta.WaitApplied(ctx, req.Index); err != nil {
		return nil, err
	}
	switch {
	case req.Action == mirrorapi.Create:
		return h.create(ctx, req)
	case req.Action == mirrorapi.Describe && req.Name == "":
		return h.describeAll(ctx)
	case req.Action == mirrorapi.ExportUsers:
		return h.exportUsers(req.KnownDigest)
	case req.Action == mirrorapi.CountTables:
		return &mirrorapi.Response{Tables: h.countTables()}, nil
	}
	m, err := h.find(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	resp = &mirrorapi.Response{}
	switch req.Action {
	case mirrorapi.Describe:
		resp.Mirrors = make([]mirrorapi.Mirror, 1)
		resp.Mirrors[0], err = h.describe(ctx, m)
	case mirrorapi.NodeStatus:
		resp.Node, _, err = h.report(m)
	case mirrorapi.NodeSeal:
		resp.Node, err = h.seal(ctx, m)
	case mirrorapi.Pause:
		_, err = h.lifecycle.Pause(ctx, req.Name)
	case mirrorapi.Resume:
		_, err = h.lifecycle.Resume(ctx, req.Name, func(m *mirrorstate.Mirror) error { return h.prepareResume(ctx, m, req) })
	case mirrorapi.Alter:
		resp.Warnings, err = h.alter(ctx, req)
	case mirrorapi.Verify:
		resp.Differences, resp.Warnings, err = h.verify(ctx, m, req.Topics)
	case mirrorapi.Promote:
		resp, err = h.promote(ctx, m, req)
	case mirrorapi.Delete:
		_, err = h.lifecycle.Delete(ctx, req.Name, h.delete)
	default:
		err = fmt.Errorf("unknown action %q", req.Action)
	}
	if err == nil && !req.ReadsOnly() && req.Action != mirrorapi.NodeSeal {
		h.options.Propagate(ctx)
	}
	return resp, err
}

func (h *Host) find(_ context.Context, name string) (*mirrorstate.Mirror, error) {
	m, err := mirrorstate.GetMirror(h.options.Meta.View(), name)
	if err == nil && m == nil {
		return nil, fmt.Errorf("there is no mirror %q", name)
	}
	return m, err
}

func (h *Host) checkSpec(spec mirrorapi.Spec) error {
	switch {
	case len(spec.Servers) == 0:
		return errors.New("a mirror needs the address of its source")
	case slices.ContainsFunc(spec.Servers, func(s string) bool { return strings.ContainsAny(s, "@/") }):
		return errors.New("the source's addresses are HOST:PORT; a login belongs in --source-config")
	case spec.Topics == "":
		return errors.New("a mirror needs an expression for its topics")
	case spec.BytesPerSecond < 0:
		return errors.New("the rate limit is negative")
	case spec.Registry == "":
		return nil
	}
	u, err := url.Parse(spec.Registry)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" || u.User != nil || u.RawQuery != "" {
		return errors.New("the source's registry is an http:// or https:// URL without a login or a query")
	}
	return nil
}

func (h *Host) create(ctx context.Context, req *mirrorapi.Request) (*mirrorapi.Response, error) {
	view := h.options.Meta.View()
	if !validName().MatchString(req.Name) {
		return nil, fmt.Errorf("the name of a mirror has up to 100 letters, digits, '.', '_' and '-'; %q is not valid", req.Name)
	}
	if m, err := mirrorstate.GetMirror(view, req.Name); m != nil || err != nil {
		return nil, errors.Join(fmt.Errorf("mirror %q exists", req.Name), err)
	}
	patterns, err := compile(req.Spec)
	if err != nil {
		return nil, err
	}
	m := &mirrorstate.Mirror{Name: req.Name, Spec: req.Spec}
	source, err := h.setSource(ctx, m, req.Secrets)
	if err != nil {
		return nil, err
	}
	if err := h.checkRegistry(ctx, m); err != nil {
		return nil, err
	}
	userWarnings, err := h.checkUsers(ctx, m)
	if err != nil {
		return nil, err
	}
	if _, err := mirrorstate.ReserveProducerIDs(ctx, h.options.Meta); err != nil {
		return nil, err
	}
	resp := &mirrorapi.Response{}
	var expected []string
	for _, name := range patterns.selected(source) {
		record, _ := mirrorstate.GetTopic(view, name) // the manager reports an error
		if reason := conflict(view, m.Name, name, record); reason != "" {
			resp.Warnings = append(resp.Warnings, reason)
		} else {
			expected = append(expected, name)
		}
	}
	if expected == nil && resp.Warnings == nil {
		resp.Warnings = []string{fmt.Sprintf("no topic that the source shows matches the regular expression %q yet", m.Spec.Topics)}
	}
	resp.Warnings = slices.Concat(resp.Warnings, userWarnings, h.warnOfPlaintext(m))
	if err := m.Save(ctx, h.options.Meta); err != nil {
		return nil, err
	}
	if missing := h.awaitTopics(ctx, expected); missing > 0 {
		resp.Warnings = append(resp.Warnings, fmt.Sprintf("%d of %d topics are not created yet", missing, len(expected)))
	}
	h.options.Propagate(ctx)
	return resp, nil
}

func (h *Host) warnOfPlaintext(m *mirrorstate.Mirror) []string {
	secrets, err := m.Secrets(h.options.Keys.All())
	if err != nil || !m.Spec.Users || secrets.TLS {
		return nil
	}
	return []string{"the connection to the source has no TLS: whoever reads it gets the hashes of all passwords"}
}

// awaitTopics waits briefly for topics, and returns how many do not exist.
func (h *Host) awaitTopics(ctx context.Context, names []string) (missing int) {
	ctx, cancel := context.WithTimeout(ctx, creationWait)
	defer cancel()
	_ = jobs.Await(ctx, h.options.Meta, backoff.Every(creationWait), func() (bool, error) { // after a timeout, some are missing
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			_, exists := h.options.Meta.View().Topic(name)
			return exists
		})
		return len(names) == 0, nil
	})
	return len(names)
}

// setSource checks that the source answers, and puts its id and the secrets, which may be nil, into m.
func (h *Host) setSource(ctx context.Context, m *mirrorstate.Mirror, secrets *mirrorapi.Secrets) (sourceTopics, error) {
	if secrets == nil {
		secrets = &mirrorapi.Secrets{}
	}
	if err := h.checkSpec(m.Spec); err != nil {
		return nil, err
	}
	if err := m.SetSecrets(secrets, func() (string, error) { return h.options.Keys.Current(h.options.Meta.View().Clustered()) }); err != nil {
		return nil, err
	}
	client, err := newSourceClient(m.Spec, secrets)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	topics, err := mirrorfetch.Topics(ctx, client, m.SourceCluster, nil)
	if err != nil {
		hint := "a secured source needs --source-config"
		if secrets.TLS || errors.Is(err, kerr.SaslAuthenticationFailed) {
			hint = "check the address and the settings in --source-config"
		}
		return nil, fmt.Errorf("%s, as the server sees it: %w; %s", strings.Join(m.Spec.Servers, ","), err, hint)
	}
	cluster, err := kadm.NewClient(client).BrokerMetadata(ctx)
	if err != nil {
		return nil, err
	}
	if cluster.Cluster == h.options.Backend.ClusterID() {
		return nil, errors.New("the source has the id of this cluster, and a cluster cannot mirror itself")
	}
	m.SourceCluster = cluster.Cluster
	return topics, nil
}

// checkRegistry fails if a mirror is to copy schemas from an address at which no registry lists its subjects.
func (h *Host) checkRegistry(ctx context.Context, m *mirrorstate.Mirror) error {
	if m.Spec.Registry == "" {
		return nil
	}
	conn, err := h.connect(m)
	if err != nil {
		return err
	}
	defer conn.close()
	source, err := conn.openRegistry()
	if err != nil {
		return err
	}
	defer source.close()
	ctx, cancel := context.WithTimeout(ctx, 2*clientTimeout)
	defer cancel()
	if _, err := source.subjects(ctx); err != nil {
		return fmt.Errorf("the registry of --schemas-from, as the server sees it: %w", err)
	}
	return nil
}

// verify compares both sides as a promotion does, and changes nothing.
func (h *Host) verify(ctx context.Context, m *mirrorstate.Mirror, topics []string) (differences, warnings []string, err error) {
	if _, err := h.namedTopics(m, topics); err != nil {
		return nil, nil, err
	}
	conn, err := h.connect(m)
	if err != nil {
		return nil, nil, err
	}
	defer conn.close()
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	p := &pass{host: h, conn: conn, schemas: &schemaCache{}, users: &userCache{}, thorough: true, only: topics}
	p.run(ctx)
	differences, warnings = p.outcome()
	return differences, warnings, nil
}

// namedTopics returns the topics of a mirror that have the names, or all of them for nil.
func (h *Host) namedTopics(m *mirrorstate.Mirror, names []string) ([]*mirrorstate.Topic, error) {
	all, err := mirrorstate.Topics(h.options.Meta.View(), m.Name)
	if err != nil || names == nil {
		return all, err
	}
	for _, name := range names {
		if !slices.ContainsFunc(all, func(t *mirrorstate.Topic) bool { return t.Name == name }) {
			return nil, fmt.Errorf("mirror %q has no topic %q", m.Name, name)
		}
	}
	return slices.DeleteFunc(all, func(t *mirrorstate.Topic) bool { return !slices.Contains(names, t.Name) }), nil
}

func (h *Host) alter(ctx context.Context, req *mirrorapi.Request) (warnings []string, err error) {
	_, err = h.lifecycle.Alter(ctx, req.Name, func(m *mirrorstate.Mirror) error {
		warnings = nil
		copiedUsers := m.Spec.Users
		err := h.changeSpec(ctx, m, req.Spec, req.Fields, req.Secrets)
		if err == nil && !copiedUsers {
			warnings, err = h.checkUsers(ctx, m)
		}
		if err == nil && slices.Contains(req.Fields, mirrorapi.FieldUsers) {
			warnings = append(warnings, h.warnOfPlaintext(m)...)
		}
		return err
	})
	return warnings, err
}

// changeSpec gives m the named fields of spec, and the secrets unless they are nil. It contacts the source only if the way there
// changes, so that a mirror can be altered while its source is down.
func (h *Host) changeSpec(ctx context.Context, m *mirrorstate.Mirror, spec mirrorapi.Spec, fields []string, secrets *mirrorapi.Secrets) error {
	if m.Promoted {
		return fmt.Errorf("mirror %q was promoted, which cannot be undone", m.Name)
	}
	changed, err := m.Spec.With(spec, fields)
	if err != nil {
		return err
	}
	if _, err := compile(changed); err != nil {
		return err
	}
	if err := h.checkSpec(changed); err != nil {
		return err
	}
	newServers := slices.Contains(fields, mirrorapi.FieldServers)
	newRegistry := changed.Registry != "" && changed.Registry != m.Spec.Registry
	if (newServers || newRegistry) && m.Sealed != nil && secrets == nil {
		return errors.New("stored credentials are not sent to a new address: give --source-config again")
	}
	m.Spec = changed
	if newServers || secrets != nil {
		_, err = h.setSource(ctx, m, cmp.Or(secrets, &m.Public))
	}
	if err == nil && newRegistry {
		return h.checkRegistry(ctx, m)
	}
	return err
}

// prepareResume gives m the settings of a request, and has the paused partitions compared with the source again.
func (h *Host) prepareResume(ctx context.Context, m *mirrorstate.Mirror, req *mirrorapi.Request) error {
	spec := req.Spec
	var fields []string
	if spec.Servers != nil {
		fields = append(fields, mirrorapi.FieldServers)
	}
	if spec.BytesPerSecond != 0 {
		fields = append(fields, mirrorapi.FieldRate)
		spec.BytesPerSecond = max(spec.BytesPerSecond, 0)
	}
	if err := h.changeSpec(ctx, m, spec, fields, req.Secrets); err != nil {
		return err
	}
	topics, err := mirrorstate.Topics(h.options.Meta.View(), m.Name)
	for _, t := range topics {
		err = errors.Join(err, mirrorstate.UpdateTopic(ctx, h.options.Meta, t.Name, t.ID, func(t *mirrorstate.Topic) bool {
			paused := len(t.Paused) > 0
			t.Paused = nil
			return paused
		}))
	}
	return err
}

// delete removes a mirror and its credentials. It leaves topics, offsets, ACLs, users, quotas and schemas.
func (h *Host) delete(ctx context.Context, m *mirrorstate.Mirror) error {
	view := h.options.Meta.View()
	topics, err := mirrorstate.Topics(view, m.Name)
	if err != nil {
		return err
	}
	for _, t := range topics {
		if t.State != partition.Promoted {
			return fmt.Errorf("mirror %q still has read-only topics, such as %q: promote it, or pause it and delete them", m.Name, t.Name)
		}
	}
	acls, err := mirrorstate.ACLs(view, m.Name)
	if err != nil {
		return err
	}
	if err := mirrorstate.ForgetACLs(ctx, h.options.Meta, m.Name, acls); err != nil {
		return err
	}
	if err := mirrorstate.OwnedUsers().ForgetAll(ctx, h.options.Meta, m.Name); err != nil {
		return err
	}
	if err := mirrorstate.OwnedQuotas().ForgetAll(ctx, h.options.Meta, m.Name); err != nil {
		return err
	}
	return m.Delete(ctx, h.options.Meta)
}
