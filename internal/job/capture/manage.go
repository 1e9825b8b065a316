package capture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/security/sealing"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// namePattern keeps the name of a slot within PostgreSQL's 63 bytes.
var namePattern = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_-]{0,39}$`)

const maxPublicationBytes = 63

// authorize asks for the rights of a mirror, since a capture too makes the server connect to an address.
func (s *Service) authorize(ctx context.Context, operation auth.Operation) error {
	if err := auth.Authorize(ctx, operation, auth.Cluster()); err != nil {
		return err
	}
	return s.o.CatchUp(ctx)
}

// check trims the patterns, and returns the address of a definition, without its password, and its patterns.
func (d *definition) check() (pgsource.Address, selection, error) {
	for _, list := range []*[]string{&d.Tables, &d.ExcludeTables, &d.Exclude, &d.Columns, &d.Text, &d.Types} {
		*list = trimmed(*list)
	}
	address, err := pgsource.ParseAddress(d.From, d.CA)
	switch {
	case !namePattern.MatchString(d.Name):
		err = invalid("a capture's name has 1 to 40 ASCII letters, digits, _ and -, unlike %.200q", d.Name)
	case err != nil:
		err = invalid("%v", err)
	case d.CopyRate < 0:
		err = invalid("the copy rate cannot be negative")
	case d.Buckets < 0 || d.Buckets > meta.MaxBuckets:
		err = invalid("a table has 1 to %d buckets, not %d", meta.MaxBuckets, d.Buckets)
	case len(d.Publication) > maxPublicationBytes || strings.ContainsRune(d.Publication, 0):
		err = invalid("%.200q cannot be the name of a publication", d.Publication)
	default:
		err = tablecatalog.CheckName(d.Database + ".table")
	}
	if err != nil {
		return address, selection{}, err
	}
	chosen, err := newSelection(d)
	return address, chosen, err
}

// takePasted replaces a URL as it was pasted by one that may be shown, and returns its password, which may be empty.
func takePasted(from *string, hasPassword bool) (password string, warnings []string, err error) {
	pasted, err := pgsource.ParsePasted(*from)
	switch {
	case err != nil:
		return "", nil, invalid("%v", err)
	case pasted.Password != "" && hasPassword:
		return "", nil, invalid("give the source's password either in its URL or apart from it")
	case pasted.Unused != nil:
		warnings = []string{"these parameters of the URL do not apply to a capture, and were removed: " + strings.Join(pasted.Unused, ", ")}
	}
	*from = pasted.URL
	return pasted.Password, warnings, nil
}

// associatedData binds a password to its login: whoever can change the metadata cannot send it elsewhere.
func (d *definition) associatedData(address pgsource.Address) []byte {
	return []byte("capture\n" + d.Name + "\n" + address.Login() + "\n" + address.SSLMode + "\n" + d.CA)
}

func (s *Service) seal(d *definition, address pgsource.Address) error {
	d.Sealed = nil
	if address.Password == "" {
		return nil
	}
	key, err := s.o.Keys.Current(s.o.Meta.View().Clustered())
	if err != nil {
		return tableservice.Errorf(tableservice.Precondition, "%v", err)
	}
	d.Sealed, err = sealing.Seal(key, []byte(address.Password), d.associatedData(address))
	return err
}

// addressOf returns the address with the password.
func (s *Service) addressOf(d *definition) (pgsource.Address, error) {
	address, err := pgsource.ParseAddress(d.From, d.CA)
	if err != nil || d.Sealed == nil {
		return address, err
	}
	password, opened := sealing.Open(s.o.Keys.All(), d.Sealed, d.associatedData(address))
	if !opened {
		return address, invalid("the stored password is for another address, or was encrypted with another mirror-secret; give it again with: "+
			"tidemark capture alter %s --source-password-file FILE", d.Name)
	}
	address.Password = string(password)
	return address, nil
}

// plan returns a new definition, and what its checks have found.
func (s *Service) plan(ctx context.Context, action string, body protocol.CreateCapture) (*definition, *protocol.CapturePlan, error) {
	if err := s.authorize(ctx, auth.Alter); err != nil {
		return nil, nil, err
	}
	d := &definition{CaptureSpec: body.CaptureSpec, ExcludesEverywhere: true, Generation: 1}
	d.Database = cmp.Or(d.Database, d.Name)
	d.Slot = fmt.Sprintf("%s_%08x", sqlName(d.Name), rand.Uint32())
	password, warnings, err := takePasted(&d.From, body.Password != "")
	if err != nil {
		return nil, nil, err
	}
	address, chosen, err := d.check()
	if err != nil {
		return nil, nil, err
	}
	if err := s.checkUnique(d); err != nil {
		return nil, nil, err
	}
	s.o.Audit(ctx, action, d.Name, d.From)
	address.Password = cmp.Or(body.Password, password)
	plan, err := s.preflight(ctx, d, address, chosen)
	if err != nil {
		return nil, nil, err
	}
	plan.Warnings = append(warnings, plan.Warnings...)
	return d, plan, s.seal(d, address)
}

func (s *Service) checkUnique(d *definition) error {
	others, err := s.definitions()
	for _, other := range others {
		switch {
		case other.Name == d.Name:
			return fmt.Errorf("capture %q %w", d.Name, tablecatalog.ErrExists)
		case other.Database == d.Database:
			return invalid("capture %q writes to the database %q; choose another with --database", other.Name, d.Database)
		case sqlName(other.Name) == sqlName(d.Name):
			return invalid("capture %q has the same name in PostgreSQL, %s", other.Name, sqlName(d.Name))
		}
	}
	return err
}

// Check makes the checks of [Service.Create], and changes nothing in the source or the metadata.
func (s *Service) Check(ctx context.Context, body protocol.CreateCapture) (*protocol.CapturePlan, error) {
	_, plan, err := s.plan(ctx, "check capture", body)
	return plan, err
}

// Create defines a capture, unless its checks find a problem. Its worker then creates the publication, the slot and the tables.
func (s *Service) Create(ctx context.Context, body protocol.CreateCapture) (*protocol.Capture, error) {
	d, plan, err := s.plan(ctx, "create capture", body)
	if err != nil {
		return nil, err
	}
	if err := refuseProblems(plan.Problems); err != nil {
		return nil, err
	}
	if err := s.o.Prepare(ctx); err != nil {
		return nil, err
	}
	planned, isWhole := d.planned.toSave()
	if !isWhole {
		s.o.Log.Warn("patterns match in too many tables to remember them all, so rename no excluded column until the copy has begun", "capture", d.Name)
	}
	change := tablejob.Replace(d.key(), 0, d)
	change.Command.Delete = tableKeys(s.o.Meta.View(), d.Name) // saved while a capture of the name was being deleted
	change.Command.Put = append(change.Command.Put,
		jobrecord.Put(statusKey(d.Name), status{}), jobrecord.Put(requestsKey(d.Name), requests{}),
		jobrecord.Put(excludedKey(d.Name), d.excluded), jobrecord.Put(progressKey(d.Name), progress{Planned: planned}))
	err = s.o.Commit(ctx, change)
	if errors.Is(err, meta.ConfigConflict) {
		return nil, fmt.Errorf("capture %q %w", d.Name, tablecatalog.ErrExists)
	}
	if err != nil {
		return nil, err
	}
	return s.describe(ctx, d)
}

func refuseProblems(problems []protocol.CaptureProblem) error {
	const maxShown = 10
	if len(problems) == 0 {
		return nil
	}
	var lines []string
	for _, p := range problems[:min(len(problems), maxShown)] {
		lines = append(lines, fmt.Sprintf("%.600s", problemText(p)))
	}
	if len(problems) > maxShown {
		lines = append(lines, fmt.Sprintf("There are %d more problems.", len(problems)-maxShown))
	}
	return tableservice.Errorf(tableservice.Precondition, "%s", strings.Join(lines, "\n"))
}

func (s *Service) newLifecycle() *jobs.Lifecycle[*definition, *protocol.Capture] {
	return &jobs.Lifecycle[*definition, *protocol.Capture]{
		Kind: "capture", Find: s.findToChange, Store: s.store, Describe: s.describe,
		Audit: func(ctx context.Context, action string, d *definition) { s.o.Audit(ctx, action, d.Name, d.From) },
	}
}

func (s *Service) findToChange(ctx context.Context, name string) (*definition, error) {
	if err := s.authorize(ctx, auth.Alter); err != nil {
		return nil, err
	}
	return loadDefinition(s.o.Meta.View(), name)
}

// store saves the next generation of a definition, which starts a new worker.
func (s *Service) store(ctx context.Context, d *definition) error {
	d.Generation++
	return s.o.Commit(ctx, tablejob.Replace(d.key(), d.Version, d))
}

// SetPaused implements [jobs.Definition].
func (d *definition) SetPaused(isPaused bool) (mustStore bool) {
	d.Paused = isPaused
	return true
}

// Pause stops a capture until it is resumed.
func (s *Service) Pause(ctx context.Context, body protocol.Named) (*protocol.Capture, error) {
	return s.lifecycle.Pause(ctx, body.Name)
}

// Resume continues a capture, and tries its stopped tables again.
func (s *Service) Resume(ctx context.Context, body protocol.ResumeCapture) (*protocol.Capture, error) {
	return s.lifecycle.Resume(ctx, body.Name, func(d *definition) error {
		if !body.AcceptNewSource {
			return nil
		}
		address, err := s.addressOf(d)
		if err != nil {
			return err
		}
		servers, err := pgsource.Locate(ctx, address, d.Slot)
		if err != nil {
			return unreachable(err)
		}
		if d.Identity, err = identify(ctx, servers.Stream); err != nil {
			return unreachable(err)
		}
		return nil
	})
}

// Alter changes the settings of a capture, once the source has accepted them. The result also has the warnings about the change.
func (s *Service) Alter(ctx context.Context, body protocol.AlterCapture) (*protocol.Capture, error) {
	var before definition
	var selected selection
	var warnings []string
	altered, err := s.lifecycle.Alter(ctx, body.Name, func(d *definition) error {
		before = *d
		d.set(body)
		password, unused, err := takePasted(&d.From, body.Password != nil)
		if err != nil {
			return err
		}
		address, chosen, err := d.check()
		if err != nil {
			return err
		}
		if body.Password != nil || password != "" {
			address.Password = *cmp.Or(body.Password, &password)
			err = s.seal(d, address)
		} else {
			address, err = s.addressOf(d)
		}
		if err != nil {
			return err
		}
		selected = chosen
		warnings, err = checkAltered(ctx, d, &before, address, chosen)
		warnings = append(warnings, unused...)
		return err
	})
	if err != nil {
		return nil, err
	}
	if altered.From != before.From {
		warnings = append(warnings, s.leaveFormerSource(ctx, &before, altered.From)...)
	}
	altered.Warnings = slices.DeleteFunc(altered.Warnings, selected.outdates) // the worker has yet to see the change
	altered.Warnings = append(altered.Warnings, warnings...)
	return altered, nil
}

func (d *definition) set(body protocol.AlterCapture) {
	body = body.Replacing(d.CaptureSpec)
	d.From = *cmp.Or(body.From, &d.From)
	d.CA = *cmp.Or(body.CA, &d.CA)
	d.CopyRate = *cmp.Or(body.CopyRate, &d.CopyRate)
	lists := map[*[]string][]string{
		&d.Tables: body.Tables, &d.ExcludeTables: body.ExcludeTables, &d.Exclude: body.Exclude, &d.Columns: body.Columns, &d.Text: body.Text, &d.Types: body.Types,
	}
	for setting, given := range lists {
		if given != nil {
			*setting = given
		}
	}
}

// checkAltered logs in, and checks the patterns that are new. Other problems stop only their table.
func checkAltered(ctx context.Context, d, before *definition, address pgsource.Address, chosen selection) (warnings []string, err error) {
	servers, err := pgsource.Locate(ctx, address, d.Slot)
	if err != nil {
		return nil, unreachable(err)
	}
	conn, err := pgsource.Connect(ctx, servers.Primary)
	if err != nil {
		return nil, unreachable(err)
	}
	defer conn.Close()
	catalog, err := conn.Catalog(ctx, d.Publication, func(all *pgsource.Listing) []uint32 {
		oids, _ := chosen.chooseFirst(all)
		return oids
	})
	if err != nil {
		return nil, unreachable(err)
	}
	former, err := newSelection(before)
	if err != nil {
		return nil, err
	}
	knownProblems, knownWarnings := former.unmatched(catalog)
	problems, warnings := chosen.unmatched(catalog)
	problems = slices.DeleteFunc(problems, func(p protocol.CaptureProblem) bool { return slices.Contains(knownProblems, p) })
	return slices.DeleteFunc(warnings, func(w string) bool { return slices.Contains(knownWarnings, w) }), refuseProblems(problems)
}

// Sync asks a capture to reach the present of its source.
func (s *Service) Sync(ctx context.Context, body protocol.Named) (*protocol.Capture, error) {
	if err := s.authorize(ctx, auth.Describe); err != nil {
		return nil, err
	}
	return s.request(ctx, body.Name, nil)
}

// Verify asks a capture to compare its rows with its source.
func (s *Service) Verify(ctx context.Context, body protocol.VerifyCapture) (*protocol.Capture, error) {
	if err := s.authorize(ctx, auth.Alter); err != nil {
		return nil, err
	}
	if _, err := compilePatterns(body.Tables, 2); err != nil {
		return nil, err
	}
	return s.request(ctx, body.Name, &verifyRequest{Tables: body.Tables, Repair: body.Repair})
}

func (s *Service) request(ctx context.Context, name string, verify *verifyRequest) (c *protocol.Capture, err error) {
	err = jobrecord.RetryConflicts(func() error {
		c, err = s.tryRequest(ctx, name, verify)
		return err
	})
	return c, err
}

func (s *Service) tryRequest(ctx context.Context, name string, verify *verifyRequest) (*protocol.Capture, error) {
	view := s.o.Meta.View()
	d, err := loadDefinition(view, name)
	if err != nil {
		return nil, err
	}
	if d.Paused {
		return nil, tableservice.Errorf(tableservice.Precondition, "capture %s is paused", name)
	}
	var asked requests
	var saved progress
	version, err := jobrecord.Read(view, requestsKey(name), &asked)
	if err != nil {
		return nil, err
	}
	if _, err := jobrecord.Read(view, progressKey(name), &saved); err != nil {
		return nil, err
	}
	asked.Count = max(asked.Count, saved.Synced) + 1 // a recovery may have lost requests
	asked.Verifications = slices.DeleteFunc(asked.Verifications, func(v verifyRequest) bool { return v.Request <= saved.Synced })
	if verify != nil {
		verify.Request = asked.Count
		asked.Verifications = append(asked.Verifications, *verify)
	}
	_, err = jobrecord.Swap(ctx, s.o.Meta, requestsKey(name), version, asked, meta.ConfigConflict)
	if err != nil {
		return nil, err
	}
	c, err := s.describe(ctx, d)
	if err == nil {
		c.Requested = asked.Count
	}
	return c, err
}
