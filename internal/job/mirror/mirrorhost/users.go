package mirrorhost

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

const userPart = "users"

// user is the credentials of one user.
type user map[auth.SCRAM]auth.Credential

func byUser(credentials []auth.Credential) map[string]user {
	users := map[string]user{}
	for _, c := range credentials {
		if users[c.User] == nil {
			users[c.User] = user{}
		}
		users[c.User][c.Mechanism] = c
	}
	return users
}

func sameUser(a, b user) bool {
	return maps.EqualFunc(a, b, func(a, b auth.Credential) bool {
		return a.Iterations == b.Iterations && bytes.Equal(a.Salt, b.Salt) && bytes.Equal(a.StoredKey, b.StoredKey) && bytes.Equal(a.ServerKey, b.ServerKey)
	})
}

// userCache is the source's last export, which it sends again only after a change.
type userCache struct {
	digest string
	users  map[string]user
}

func (h *Host) localUsers() map[string]user {
	return byUser(slices.Collect(maps.Values(h.options.Policy.Credentials())))
}

// followUsers copies the credentials of a Tidemark source. Of any other, a thorough pass lists the users that are missing here.
func (p *pass) followUsers(ctx context.Context) error {
	if !p.conn.mirror.Spec.Users {
		return nil
	}
	const wayOut = "'mirror alter --users=false' stops copying them"
	source, err := p.exportedUsers(ctx)
	if errors.Is(err, mirrorapi.ErrNoMirrors) {
		if err := p.noteUsersWithoutPasswords(ctx); err != nil {
			return fmt.Errorf("listing the source's users: %w; %s", err, wayOut)
		}
		return nil
	}
	if err != nil {
		return fmt.Errorf("reading the source's users, which needs release 0.5.0 there and Alter on its cluster: %w; %s", err, wayOut)
	}
	owned, err := mirrorstate.OwnedUsers().List(p.host.options.Meta.View(), p.conn.mirror.Name)
	if err != nil {
		return err
	}
	here := p.host.localUsers()
	plan := p.restrictUsers(planOwned(source, here, owned, sameUser))
	if !p.copies {
		for _, name := range slices.Sorted(slices.Values(plan.changed())) {
			p.add(pending, userPart, everyTopic, "user %q was created, changed or deleted in the source, and not here yet", name)
		}
		return nil
	}
	err = plan.apply(ctx, p, mirrorstate.OwnedUsers(), func(change *auth.Change, name string) {
		change.SetCredentials = slices.AppendSeq(change.SetCredentials, maps.Values(source[name]))
		for mechanism, c := range here[name] {
			if _, stays := source[name][mechanism]; !stays {
				change.DeleteCredentials = append(change.DeleteCredentials, c.CredentialID)
			}
		}
	})
	if err != nil {
		return fmt.Errorf("storing the source's users: %w", err)
	}
	return nil
}

// restrictUsers takes out of a plan what must not follow the source, and adds a finding for it.
func (p *pass) restrictUsers(plan ownedPlan[string]) ownedPlan[string] {
	note := func(s severity, names []string, format string) {
		for _, name := range slices.Sorted(slices.Values(names)) {
			if p.thorough {
				p.add(s, userPart, everyTopic, format, name)
			}
		}
	}
	// Whoever sets passwords in the source must not become an administrator here.
	var administrators []string
	isAdministrator := func(name string) bool {
		is := p.host.administers(name)
		if is {
			administrators = append(administrators, name)
		}
		return is
	}
	plan.create = slices.DeleteFunc(plan.create, isAdministrator)
	plan.foreign = slices.DeleteFunc(plan.foreign, isAdministrator)
	note(advice, administrators, "user %q administers this cluster, and does not get the source's password")
	note(notice, plan.foreign, "user %q was not created by this mirror and keeps its own password; delete it here to have it copied")
	if len(p.promoted) > 0 { // a cutover locks clients out of the source
		note(notice, slices.Concat(plan.update, plan.remove), "user %q differs from the source's and stays as it is, for promoted topics")
		plan.update = nil
		plan.remove = nil
	}
	return plan
}

// administers reports whether a user of this name may change the cluster's users, ACLs or settings.
func (h *Host) administers(name string) bool {
	principal := auth.User(name)
	return h.options.IsSuperUser(principal) || slices.ContainsFunc(h.options.Policy.ACLs().ACLs(), func(a auth.ACL) bool {
		return a.Type == auth.ClusterResource && a.Principal == principal && a.Permission == auth.Allow &&
			slices.Contains([]auth.Operation{auth.All, auth.Alter, auth.AlterConfigs, auth.ClusterAction}, a.Operation)
	})
}

// checkUsers fails if a mirror is to copy users, and its Tidemark source refuses to give them out. Any other source gets a warning,
// since a verification can still list its users.
func (h *Host) checkUsers(ctx context.Context, m *mirrorstate.Mirror) (warnings []string, err error) {
	if !m.Spec.Users {
		return nil, nil
	}
	conn, err := h.connect(m)
	if err != nil {
		return nil, err
	}
	defer conn.close()
	ctx, cancel := context.WithTimeout(ctx, 2*clientTimeout)
	defer cancel()
	p := &pass{host: h, conn: conn, users: &userCache{}}
	_, err = p.exportedUsers(ctx)
	switch {
	case errors.Is(err, mirrorapi.ErrNoMirrors):
		return []string{"the source gives out no passwords, so no user is copied; 'tidemark mirror verify' lists those that you must create"}, nil
	case err != nil:
		return nil, fmt.Errorf("--users needs release 0.5.0 in the source, and Alter on its cluster: %w", err)
	}
	return nil, nil
}

// exportedUsers fails with [mirrorapi.ErrNoMirrors] if the source is no Tidemark cluster.
func (p *pass) exportedUsers(ctx context.Context) (map[string]user, error) {
	resp, err := p.askSource(ctx, &mirrorapi.Request{Action: mirrorapi.ExportUsers, KnownDigest: p.users.digest})
	switch {
	case err != nil:
		return nil, err
	case resp.Users == nil && p.users.digest == "":
		return nil, errors.New("the answer lacks them")
	case resp.Users == nil:
		return p.users.users, nil
	}
	var credentials []auth.Credential
	for _, exported := range resp.Users.Credentials {
		c := auth.Credential{
			User: exported.User, Mechanism: auth.SCRAM(exported.Mechanism),
			Iterations: exported.Iterations, Salt: exported.Salt, StoredKey: exported.StoredKey, ServerKey: exported.ServerKey,
		}
		if err := c.Validate(); err != nil {
			return nil, fmt.Errorf("user %.100q: %w", c.User, err)
		}
		credentials = append(credentials, c)
	}
	*p.users = userCache{digest: resp.Users.Digest, users: byUser(credentials)}
	return p.users.users, nil
}

// listedUser is a user as Kafka's protocol shows it.
type listedUser struct {
	name       string
	mechanisms []auth.SCRAM
	super      bool // only Tidemark says
}

// listedUsers returns the source's SCRAM users in the order of their names, and none if it is too old to list them.
func (p *pass) listedUsers(ctx context.Context) ([]listedUser, error) {
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	if supported, err := p.sourceSupports(ctx, req); err != nil || !supported {
		return nil, err
	}
	resp, err := req.RequestWith(ctx, p.conn.source)
	if err != nil {
		return nil, err
	}
	users := map[string]listedUser{}
	for _, r := range resp.Results {
		u := listedUser{name: r.User}
		for _, c := range r.CredentialInfos {
			u.mechanisms = append(u.mechanisms, auth.SCRAM(c.Mechanism))
		}
		r.UnknownTags.Each(func(tag uint32, _ []byte) { u.super = u.super || tag == kafkaext.SuperUserTag })
		users[u.name] = u
	}
	var sorted []listedUser
	for _, name := range slices.Sorted(maps.Keys(users)) {
		sorted = append(sorted, users[name])
	}
	return sorted, kerr.ErrorForCode(resp.ErrorCode)
}

// missingFrom reports whether the user lacks one of its mechanisms here.
func (u listedUser) missingFrom(here map[string]user) bool {
	return slices.ContainsFunc(u.mechanisms, func(m auth.SCRAM) bool {
		_, exists := here[u.name][m]
		return !exists
	})
}

func (p *pass) noteUsersWithoutPasswords(ctx context.Context) error {
	if !p.thorough {
		return nil
	}
	listed, err := p.listedUsers(ctx)
	here := p.host.localUsers()
	for _, u := range listed {
		if u.missingFrom(here) {
			p.add(notice, userPart, everyTopic, "user %q cannot be copied, because the source gives out no passwords: run 'tidemark user create'", u.name)
		}
	}
	p.add(advice, userPart, everyTopic, "the source gives out no passwords, so none was compared, and it does not list users of PLAIN or Kerberos")
	return err
}
