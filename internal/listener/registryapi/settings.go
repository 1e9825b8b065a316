package registryapi

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/schema/compat"
	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
	"github.com/tidemark-io/tidemark/internal/service/registry"
)

type configDocument struct {
	Level     compat.Level `json:"compatibilityLevel"`
	Normalize bool         `json:"normalize,omitempty"`
}

type modeDocument struct {
	Mode registry.Mode `json:"mode"`
}

// inherits reports whether a request for settings is answered with the global ones where the subject has none.
func (c *call) inherits() bool { return c.subject == registry.Global || c.flag("defaultToGlobal") }

func (c *call) getConfig() (any, error) {
	if own := c.state.Own(c.subject); own.Compatibility == "" && own.Normalize == nil && !c.inherits() {
		return nil, wire.Errorf(wire.ConfigNotSet, "Subject '%s' does not have subject-level compatibility configured", c.subject)
	}
	settings := c.state.Effective(c.subject)
	return configDocument{settings.Compatibility, *settings.Normalize}, nil
}

// unsupportedSettings are the settings of Confluent's registry that would change nothing here.
var unsupportedSettings = []string{
	"alias", "compatibilityGroup", "compatibilityPolicy", "validateFields", "validateRules",
	"defaultMetadata", "overrideMetadata", "defaultRuleSet", "overrideRuleSet",
}

func (c *call) setConfig() (any, error) {
	var fields map[string]json.RawMessage
	var request struct {
		Compatibility compat.Level `json:"compatibility,omitempty"`
		Normalize     *bool        `json:"normalize,omitempty"`
	}
	if c.decode(&fields) != nil || c.decode(&request) != nil {
		return nil, wire.Errorf(wire.BadRequest, `the request's body is an object such as {"compatibility": "FULL", "normalize": true}`)
	}
	for _, name := range unsupportedSettings {
		if !slices.Contains([]string{"", "null", "false", `""`, "{}"}, string(fields[name])) {
			return nil, wire.Errorf(wire.Unsupported, "this registry does not support the setting %s", name)
		}
	}
	if request.Compatibility == "" && request.Normalize == nil {
		return nil, wire.Errorf(wire.InvalidCompatibility, "the request sets neither compatibility nor normalize")
	}
	request.Compatibility = compat.Level(strings.ToUpper(string(request.Compatibility)))
	if err := c.registry.SetConfig(c.Context(), c.subject, request.Compatibility, request.Normalize); err != nil {
		return nil, err
	}
	c.audit("schema settings changed", "compatibility", request.Compatibility)
	return request, nil
}

func (c *call) deleteConfig() (any, error) {
	before, err := c.registry.DeleteConfig(c.Context(), c.subject)
	if err != nil {
		return nil, err
	}
	c.audit("schema settings deleted")
	return configDocument{before.Compatibility, *before.Normalize}, nil
}

func (c *call) getMode() (any, error) {
	if c.state.Own(c.subject).Mode == "" && !c.inherits() {
		return nil, wire.Errorf(wire.ModeNotSet, "Subject '%s' does not have subject-level mode configured", c.subject)
	}
	return modeDocument{c.state.Effective(c.subject).Mode}, nil
}

func (c *call) setMode() (any, error) {
	var request modeDocument
	if err := c.decode(&request); err != nil {
		return nil, err
	}
	request.Mode = registry.Mode(strings.ToUpper(string(request.Mode)))
	if err := c.registry.SetMode(c.Context(), c.subject, request.Mode, c.flag("force")); err != nil {
		return nil, err
	}
	c.audit("schema mode changed", "mode", request.Mode)
	return request, nil
}

func (c *call) deleteMode() (any, error) {
	before, err := c.registry.DeleteMode(c.Context(), c.subject)
	if err != nil {
		return nil, err
	}
	c.audit("schema mode deleted")
	return modeDocument{before}, nil
}
