package schema

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
)

// A validation may take baseSteps, and stepsPerByte for each byte of the document. A step is about one subschema applied to one value.
const (
	baseSteps    = 200_000
	stepsPerByte = 50
	// maxUnguidedSteps applies where the library keeps the error of every step, which takes some hundred bytes.
	maxUnguidedSteps = 300_000
	// charactersPerStep are read, or matched against one instruction of a pattern.
	charactersPerStep = 64
	maxRemembered     = 100_000
	maxReferenceDepth = 1000
)

var (
	errTooCostly      = errors.New("checking it against the schema takes too many steps")
	errReferenceCycle = errors.New("the schema's references form a cycle")
)

// Validate returns the first rule of a JSON Schema that a value from jsonschema.UnmarshalJSON breaks. size is the length of its text,
// and bounds the work. If ctx ends first, its error is returned.
func (s *Schema) Validate(ctx context.Context, value any, size int) error {
	if err := s.Opaque(); err != nil {
		return err
	}
	v, ok := s.validators.Get().(*validator)
	if !ok {
		var err error
		if v, err = newValidator(s); err != nil {
			return err
		}
	}
	err := v.run(ctx, value, size)
	s.validators.Put(v)
	return err
}

// validator is a private copy of a compiled schema whose work is counted. The library takes no context, tries every alternative of a
// recursive schema at every level, and keeps all errors. But it calls the format of each subschema before it descends, and gives up
// on that subschema if the format fails. So each gets a format that counts, and that applies the keywords whose cost has no bound.
type validator struct {
	root *jsonschema.Schema
	// unguided means that some keyword depends on the path of the validation, so that no part can be validated on its own.
	unguided bool

	// The current validation.
	done       <-chan struct{}
	left       int
	stopped    error
	depth      int
	remembered map[visit]error
}

// visit is the target of a reference, with a scalar or the address of an object or array.
type visit struct {
	target *jsonschema.Schema
	value  any
}

func newValidator(s *Schema) (*validator, error) {
	v := &validator{}
	var patterns patternSet
	var subschemas []*jsonschema.Schema
	compiler := jsonschema.NewCompiler()
	compiler.UseRegexpEngine(func(text string) (jsonschema.Regexp, error) {
		p, err := patterns.compile(text)
		return &countedPattern{pattern: p, validator: v}, err
	})
	// A vocabulary sees every subschema, also those that only a dynamic reference leads to.
	compiler.AssertVocabs()
	compiler.RegisterVocabulary(&jsonschema.Vocabulary{
		URL: jsonBase + "counted",
		Compile: func(c *jsonschema.CompilerContext, _ map[string]any) (jsonschema.SchemaExt, error) {
			subschemas = append(subschemas, c.Enqueue(nil))
			return nil, nil
		},
	})
	var err error
	if v.root, err = compileJSON(compiler, s.jsonDraft, s.Text, s.dependencies()); err != nil {
		return nil, err
	}
	v.unguided = slices.ContainsFunc(subschemas, func(s *jsonschema.Schema) bool {
		return s.UnevaluatedProperties != nil || s.UnevaluatedItems != nil || s.DynamicRef != nil || s.RecursiveRef != nil
	})
	for _, subschema := range subschemas {
		v.intercept(subschema)
	}
	return v, nil
}

func (v *validator) run(ctx context.Context, value any, size int) error {
	v.done = ctx.Done()
	v.left = baseSteps + stepsPerByte*size
	if v.unguided {
		v.left = min(v.left, maxUnguidedSteps)
	}
	v.stopped = nil
	v.remembered = map[visit]error{}
	err := v.apply(v.root, value)
	v.remembered = nil
	switch {
	case v.stopped == nil:
		return err
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return v.stopped
}

// spend returns an error once the validation must end. The library may take that for a mismatch, so run reports it again.
func (v *validator) spend(steps int) error {
	v.left -= steps
	if v.stopped != nil {
		return v.stopped
	}
	select {
	case <-v.done:
		v.stopped = context.Canceled
	default:
		if v.left < 0 {
			v.stopped = errTooCostly
		}
	}
	return v.stopped
}

// violation is the first rule that a value breaks.
type violation struct {
	at   []string // within the value
	rule jsonschema.ErrorKind
}

func (e *violation) Error() string {
	return fmt.Sprintf("%.300s", (&jsonschema.ValidationError{InstanceLocation: e.at, ErrorKind: e.rule}).Error())
}

// apply validates a value, which lies at a path within the one whose error is asked for.
func (v *validator) apply(s *jsonschema.Schema, value any, at ...string) error {
	broken, failed := errors.AsType[*jsonschema.ValidationError](s.Validate(value))
	if !failed {
		return nil
	}
	for len(broken.Causes) > 0 {
		broken = broken.Causes[0]
	}
	found := &violation{at: slices.Concat(at, broken.InstanceLocation), rule: broken.ErrorKind}
	if format, ok := broken.ErrorKind.(*kind.Format); ok {
		if inner, nested := errors.AsType[*violation](format.Err); nested {
			found.at = append(found.at, inner.at...)
			found.rule = inner.rule
		}
	}
	return found
}

// interception has the keywords that were taken out of a subschema.
type interception struct {
	validator *validator
	rest      *jsonschema.Schema
	// values has enum and const, which the library would check before the format, and so without a count.
	values      *jsonschema.Schema
	valuesSteps int
	format      *jsonschema.Format
	reference   *jsonschema.Schema
	items       *jsonschema.Schema
	patterns    map[jsonschema.Regexp]*jsonschema.Schema
	others      *jsonschema.Schema // additionalProperties
	closed      bool               // additionalProperties is false
}

func (v *validator) intercept(s *jsonschema.Schema) {
	in := &interception{validator: v, rest: s, format: s.Format}
	s.Format = &jsonschema.Format{Name: "schema", Validate: in.validate}
	if in.format != nil {
		s.Format.Name = in.format.Name
	}
	if s.Format.Name == "regex" { // the library's would add the pattern to the schema's own
		in.format = &jsonschema.Format{Validate: v.checkPattern}
	}
	if s.Enum != nil || s.Const != nil {
		in.values = &jsonschema.Schema{Enum: s.Enum, Const: s.Const}
		if s.Enum != nil {
			in.valuesSteps = countValues(s.Enum.Values) / 8
		}
		s.Enum = nil
		s.Const = nil
	}
	if !v.unguided {
		in.takeOver(s)
	}
}

// takeOver takes the keywords that apply a schema to any number of values, and references.
func (in *interception) takeOver(s *jsonschema.Schema) {
	if s.Ref != nil {
		in.reference = s.Ref
		s.Ref = nil
		if s.DraftVersion < 2019 { // which ignore what stands beside a reference
			*s = jsonschema.Schema{Format: s.Format}
		}
	}
	if items, ok := s.Items.(*jsonschema.Schema); ok {
		in.items = items
		s.Items = nil
	}
	if s.Items2020 != nil {
		in.items = s.Items2020
		s.Items2020 = nil
	}
	in.patterns = s.PatternProperties
	in.others, _ = s.AdditionalProperties.(*jsonschema.Schema)
	in.closed = s.AdditionalProperties == false
	s.PatternProperties = nil
	s.AdditionalProperties = nil
}

func countValues(value any) int {
	count := 1
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			count += countValues(item)
		}
	case map[string]any:
		for _, member := range value {
			count += countValues(member)
		}
	}
	return count
}

// steps returns the work of one subschema. It includes the subschemas that the library may refuse by their type, before their format.
func (in *interception) steps(value any) int {
	const keptError = 16 // the steps that are charged for an error that stays in memory
	s := in.rest
	steps := 1 + len(s.AllOf) + len(s.AnyOf) + len(s.OneOf) + in.valuesSteps
	switch value := value.(type) {
	case string:
		steps += len(value) / charactersPerStep
	case map[string]any:
		steps += len(value) + len(s.Required) + len(s.Dependencies) + len(s.DependentRequired) + len(s.DependentSchemas)
		if s.PropertyNames != nil {
			steps += keptError * len(value)
		}
	case []any:
		steps += len(value)
		if s.Contains != nil || s.AdditionalItems != nil {
			steps += keptError * len(value)
		}
		if s.UniqueItems {
			steps += countValues(value)
		}
	}
	return steps
}

func (in *interception) validate(value any) error {
	v := in.validator
	err := v.spend(in.steps(value))
	if err == nil && in.values != nil {
		err = v.apply(in.values, value)
	}
	if err == nil && in.format != nil {
		err = in.format.Validate(value)
	}
	if err == nil && in.reference != nil {
		err = v.follow(in.reference, value)
	}
	if err != nil {
		return err
	}
	switch value := value.(type) {
	case []any:
		return in.validateItems(value)
	case map[string]any:
		return in.validateMembers(value)
	}
	return nil
}

func (in *interception) validateItems(items []any) error {
	for i := len(in.rest.PrefixItems); in.items != nil && i < len(items); i++ {
		if err := in.validator.apply(in.items, items[i], strconv.Itoa(i)); err != nil {
			return err
		}
	}
	return nil
}

func (in *interception) validateMembers(members map[string]any) error {
	if len(in.patterns) == 0 && in.others == nil && !in.closed {
		return nil
	}
	for name, member := range members {
		declared := in.rest.Properties[name] != nil
		for pattern, s := range in.patterns {
			if !pattern.MatchString(name) {
				continue
			}
			declared = true
			if err := in.validator.apply(s, member, name); err != nil {
				return err
			}
		}
		switch {
		case in.validator.stopped != nil:
			return in.validator.stopped
		case declared:
		case in.closed:
			return &violation{rule: &kind.AdditionalProperties{Properties: []string{name}}}
		case in.others != nil:
			if err := in.validator.apply(in.others, member, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// follow applies the target of a reference to a value only once, however many alternatives lead there.
func (v *validator) follow(target *jsonschema.Schema, value any) error {
	key := visit{target: target, value: value}
	switch value := value.(type) {
	case map[string]any:
		key.value = reflect.ValueOf(value).UnsafePointer()
	case []any:
		key.value = (*any)(nil)
		if len(value) > 0 {
			key.value = &value[0]
		}
	}
	if err, known := v.remembered[key]; known {
		return err
	}
	if v.depth >= maxReferenceDepth {
		v.stopped = errTooCostly
		return v.stopped
	}
	if len(v.remembered) >= maxRemembered {
		clear(v.remembered)
	}
	v.remembered[key] = errReferenceCycle
	v.depth++
	err := v.apply(target, value)
	v.depth--
	v.remembered[key] = err
	return err
}

// checkPattern is the format "regex".
func (v *validator) checkPattern(value any) error {
	text, isText := value.(string)
	if !isText {
		return nil
	}
	if err := v.spend(len(text)); err != nil {
		return err
	}
	if len(text) > maxPatternText {
		return errTooCostly
	}
	if _, err := parseLinear(text); err == nil {
		return nil
	}
	_, err := compileBacktracking(text)
	return err
}

// countedPattern charges its matches to a validation.
type countedPattern struct {
	pattern   *pattern
	validator *validator
}

// String implements jsonschema.Regexp.
func (p *countedPattern) String() string { return p.pattern.text }

// MatchString implements jsonschema.Regexp.
func (p *countedPattern) MatchString(s string) bool {
	if p.validator.spend(1+len(s)*p.pattern.steps/charactersPerStep) != nil {
		return false
	}
	matched, err := p.pattern.match(s)
	if err != nil {
		p.validator.stopped = err
	}
	return matched
}
