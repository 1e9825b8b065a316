package registryapi

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
	"github.com/tidemark-io/tidemark/internal/service/registry"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

func (c *call) visibleSubjects(deleted bool) []string {
	// Clients may qualify the prefix with all contexts or with the default one.
	prefix := strings.TrimPrefix(strings.TrimPrefix(c.URL.Query().Get("subjectPrefix"), ":*:"), ":.:")
	return slices.DeleteFunc(c.state.Subjects(deleted), func(subject string) bool { return !strings.HasPrefix(subject, prefix) || !c.sees(subject) })
}

func (c *call) listSubjects() (any, error) {
	if !c.flag("deletedOnly") {
		return page(c, c.visibleSubjects(c.flag("deleted"))), nil
	}
	return page(c, slices.DeleteFunc(c.visibleSubjects(true), func(subject string) bool {
		_, err := c.state.Entry(subject, wire.Latest, false)
		return err == nil
	})), nil
}

func (c *call) listVersions() (any, error) {
	deletedOnly := c.flag("deletedOnly")
	entries, err := c.state.Entries(c.subject, c.flag("deleted") || deletedOnly)
	var versions []int32
	for _, e := range entries {
		if e.Deleted || !deletedOnly {
			versions = append(versions, e.Version)
		}
	}
	return page(c, versions), err
}

func (c *call) entry(deleted bool) (registry.Entry, error) {
	version, err := c.version()
	if err != nil {
		return registry.Entry{}, err
	}
	return c.state.Entry(c.subject, version, deleted)
}

func (c *call) getVersion() (any, error) {
	e, err := c.entry(c.flag("deleted"))
	if err != nil {
		return nil, err
	}
	return c.document(c.subject, e)
}

// getVersionByMetadata returns the newest version whose metadata has the given properties.
func (c *call) getVersionByMetadata() (any, error) {
	keys, values := c.URL.Query()["key"], c.URL.Query()["value"]
	if len(keys) != len(values) {
		return nil, wire.Errorf(wire.BadRequest, "each key needs a value")
	}
	entries, err := c.state.Entries(c.subject, c.flag("deleted"))
	if err != nil {
		return nil, err
	}
	for _, e := range slices.Backward(entries) {
		s, err := c.state.Schema(e.ID)
		if err != nil {
			return nil, err
		}
		var metadata struct{ Properties map[string]string }
		matches := json.Unmarshal(s.Metadata, &metadata) == nil
		for i, key := range keys {
			matches = matches && metadata.Properties[key] == values[i]
		}
		if matches {
			return c.document(c.subject, e)
		}
	}
	return nil, wire.Errorf(wire.SchemaNotFound, "Schema not found")
}

func (c *call) listReferrers() (any, error) {
	e, err := c.entry(true)
	return page(c, c.state.Referrers(c.subject, e.Version, false)), err
}

// submitted reads the schema in the request. Its references must be the caller's to read, since errors quote from them.
func (c *call) submitted() (schema.Version, error) {
	var document wire.Schema
	if err := c.decode(&document); err != nil {
		return schema.Version{}, err
	}
	for _, ref := range document.References {
		if err := auth.Authorize(c.Context(), auth.Describe, ResourceOf(ref.Subject)); err != nil {
			return schema.Version{}, err
		}
	}
	document.Subject, document.Deleted = c.subject, false
	return document.Decode()
}

func (c *call) lookup() (any, error) {
	v, err := c.submitted()
	if err != nil {
		return nil, err
	}
	e, err := c.registry.Lookup(c.Context(), c.state, c.subject, v.Definition, c.flag("deleted"))
	if err != nil {
		return nil, err
	}
	return c.document(c.subject, e)
}

func (c *call) register() (any, error) {
	v, err := c.submitted()
	if err != nil {
		return nil, err
	}
	if v.ID > 0 { // ids belong to all subjects
		if err := auth.Authorize(c.Context(), auth.AlterConfigs, auth.Cluster()); err != nil {
			return nil, err
		}
	}
	// Most calls come from producers that start. They must not queue behind a change that waits for the object store.
	if v.ID <= 0 && v.Version <= 0 {
		if known, err := c.registry.Lookup(c.Context(), c.state, c.subject, v.Definition, false); err == nil {
			return c.document(c.subject, known)
		}
	}
	if c.stale {
		return nil, errStale
	}
	e, added, err := c.registry.Register(c.Context(), v, c.flag("normalize"))
	if err != nil {
		return nil, err
	}
	if added {
		c.audit("schema registered", "version", e.Version, "id", e.ID)
	}
	c.state, err = c.registry.Local()
	if err != nil {
		return nil, err
	}
	return c.document(c.subject, e)
}

func (c *call) check() (any, error) {
	version, err := c.version()
	if err != nil {
		return nil, err
	}
	v, err := c.submitted()
	if err != nil {
		return nil, err
	}
	problems, err := c.registry.Check(c.Context(), c.state, c.subject, version, v.Definition)
	return wire.Verdict{Compatible: len(problems) == 0, Messages: append([]string{}, problems...)}, err
}

func (c *call) deleteSubject() (any, error) {
	versions, err := c.registry.DeleteSubject(c.Context(), c.subject, c.flag("permanent"))
	if err == nil {
		c.audit("subject deleted", "permanent", c.flag("permanent"))
	}
	return versions, err
}

func (c *call) deleteVersion() (any, error) {
	version, err := c.version()
	if err != nil {
		return nil, err
	}
	version, err = c.registry.DeleteVersion(c.Context(), c.subject, version, c.flag("permanent"))
	if err == nil {
		c.audit("schema version deleted", "version", version, "permanent", c.flag("permanent"))
	}
	return version, err
}
