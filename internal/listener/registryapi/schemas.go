package registryapi

import (
	"slices"
	"strconv"
	"uuid"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
	"github.com/tidemark-io/tidemark/internal/service/registry"
)

// maxListedBytes bounds the text in one list of schemas. They are stored compressed.
const maxListedBytes = 64 << 20

// document returns a version in the format that the request asks for.
func (c *call) document(subject string, e registry.Entry) (wire.Schema, error) {
	s, err := c.state.Schema(e.ID)
	if err != nil {
		return wire.Schema{}, err
	}
	d := wire.Encode(schema.Version{Subject: subject, Version: e.Version, ID: e.ID, GUID: s.GUID, Definition: s.Definition, Deleted: e.Deleted})
	switch format := c.URL.Query().Get("format"); {
	case format == "serialized":
		d.Text = s.Serialized()
	case format == "resolved" && s.Format == schema.Avro && len(s.References) > 0:
		d.Text, err = s.ResolvedAvro()
	default:
		d.Text, err = s.Source()
	}
	return d, err
}

// listedDocument is [call.document] without parsing, where the answer is the stored text. The cache of parsed schemas cannot hold all
// of a long list.
func (c *call) listedDocument(subject string, e registry.Entry, format string) (wire.Schema, error) {
	d, guid, err := c.state.Definition(e.ID)
	if err != nil {
		return wire.Schema{}, err
	}
	if format != "" || !d.IsSource() {
		return c.document(subject, e)
	}
	return wire.Encode(schema.Version{Subject: subject, Version: e.Version, ID: e.ID, GUID: guid, Definition: d, Deleted: e.Deleted}), nil
}

// textOf answers with only the text of a document.
func textOf(answer func(*call) (any, error)) func(*call) (any, error) {
	return func(c *call) (any, error) {
		document, err := answer(c)
		if err != nil {
			return nil, err
		}
		return plainText(document.(wire.Schema).Text), nil
	}
}

// schemaID returns the id that the path names, if the caller may describe a subject that has it.
func (c *call) schemaID() (int32, error) {
	name := c.PathValue("id") + c.PathValue("guid")
	var id int32
	if number, err := strconv.ParseInt(c.PathValue("id"), 10, 32); err == nil {
		id = int32(number)
	} else if guid, err := uuid.Parse(c.PathValue("guid")); err == nil {
		id, _ = c.state.IDOf(guid)
	}
	uses := c.state.Uses(id, true)
	if len(uses) == 0 {
		return 0, wire.Errorf(wire.SchemaNotFound, "Schema %s not found", name)
	}
	if !slices.ContainsFunc(uses, func(use wire.SubjectVersion) bool { return c.sees(use.Subject) }) {
		return 0, wire.Errorf(wire.Forbidden, "reading schema %s needs Describe on the topic of one of its subjects", name)
	}
	return id, nil
}

func (c *call) getSchema() (any, error) {
	id, err := c.schemaID()
	if err != nil {
		return nil, err
	}
	return c.document("", registry.Entry{ID: id})
}

func (c *call) listIDsOfGUID() (any, error) {
	id, err := c.schemaID()
	return []map[string]any{{"context": ".", "id": id}}, err
}

func (c *call) visibleUses() ([]wire.SubjectVersion, error) {
	id, err := c.schemaID()
	return slices.DeleteFunc(c.state.Uses(id, c.flag("deleted")), func(use wire.SubjectVersion) bool { return !c.sees(use.Subject) }), err
}

func (c *call) listVersionsOfSchema() (any, error) {
	uses, err := c.visibleUses()
	return page(c, uses), err
}

func (c *call) listSubjectsOfSchema() (any, error) {
	uses, err := c.visibleUses()
	var subjects []string
	for _, use := range uses {
		subjects = append(subjects, use.Subject)
	}
	return page(c, slices.Compact(subjects)), err
}

func (c *call) listSchemas() (any, error) {
	type version struct {
		subject string
		registry.Entry
	}
	var versions []version
	deleted, latestOnly := c.flag("deleted"), c.flag("latestOnly")
	for _, subject := range c.visibleSubjects(deleted) {
		entries, err := c.state.Entries(subject, deleted)
		if err != nil {
			return nil, err
		}
		if latestOnly {
			entries = entries[len(entries)-1:]
		}
		for _, e := range entries {
			versions = append(versions, version{subject, e})
		}
	}
	documents := []wire.Schema{}
	size, format := 0, c.URL.Query().Get("format")
	for _, v := range page(c, versions) {
		d, err := c.listedDocument(v.subject, v.Entry, format)
		if err != nil {
			return nil, err
		}
		size += len(d.Text) + len(d.Metadata) + len(d.RuleSet)
		if size > maxListedBytes {
			return nil, wire.Errorf(wire.Unsupported, "the list has more than %d MiB; ask for parts with offset and limit", maxListedBytes>>20)
		}
		documents = append(documents, d)
	}
	return documents, nil
}
