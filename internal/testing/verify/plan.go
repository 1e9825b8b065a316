package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// planFile begins with the meaning of the fields below.
const planFile = "scripts/shards.yaml"

type plan struct {
	Needs  map[string]need
	CI     *shard
	Shards []*shard
}

type need struct{ Check, Reason string }

type shard struct {
	Name, About  string
	Needs, Peers []string
	Steps        []*step
}

type step struct {
	Tests, Except []string
	Race          bool
	Flags         string
	Command       string
	Env, Nightly  string

	selected []test
	others   []test // the other tests of the selected tests' packages
}

// readPlan reads the shards and finds their tests. It fails if a test of the repository is in no shard.
func readPlan() (*plan, error) {
	text, err := os.ReadFile(planFile)
	if err != nil {
		return nil, err
	}
	p := &plan{CI: &shard{Name: "ci"}}
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	if err := decoder.Decode(p); err != nil {
		return nil, fmt.Errorf("%s: %w", planFile, err)
	}
	tests, err := findTests()
	if err != nil {
		return nil, err
	}
	named := map[string]bool{}
	for _, s := range append([]*shard{p.CI}, p.Shards...) {
		if named[s.Name] {
			return nil, fmt.Errorf("%s: two shards are called %s", planFile, s.Name)
		}
		named[s.Name] = true
		if err := p.resolve(s, tests); err != nil {
			return nil, fmt.Errorf("%s: %s: %w", planFile, s.Name, err)
		}
	}
	return p, p.checkComplete(tests)
}

func (p *plan) resolve(s *shard, tests []test) error {
	for _, name := range s.Needs {
		if p.Needs[name].Check == "" {
			return fmt.Errorf("the need %q is not defined", name)
		}
	}
	for _, step := range s.Steps {
		if err := step.resolve(tests); err != nil {
			return err
		}
	}
	return nil
}

func (s *step) resolve(tests []test) error {
	included, err := match(tests, s.Tests)
	if err != nil {
		return err
	}
	excluded, err := match(tests, s.Except)
	if err != nil {
		return err
	}
	dirs := map[string]bool{}
	for _, t := range tests {
		if included[t] && !excluded[t] && t.isBuilt(s.Race) {
			s.selected = append(s.selected, t)
			dirs[t.dir] = true
		}
	}
	for _, t := range tests {
		isLeftOut := !included[t] || excluded[t]
		if isLeftOut && dirs[t.dir] {
			s.others = append(s.others, t)
		}
	}
	if (len(s.selected) == 0) == (s.Command == "") {
		return errors.New("a step needs either tests or a command")
	}
	if slices.ContainsFunc(s.selected, func(t test) bool { return t.module() != s.selected[0].module() }) {
		return errors.New("a step has tests of two modules")
	}
	return nil
}

func (p *plan) checkComplete(tests []test) error {
	covered := testsOf(p.Shards...)
	var missing []error
	for _, t := range tests {
		if !covered[t] {
			missing = append(missing, fmt.Errorf("%s: %s is in no shard: add it to %s", t.file, t.name, planFile))
		}
	}
	return errors.Join(missing...)
}

// choose returns the shards with these names or subjects, or all if there is no name.
func (p *plan) choose(names []string) ([]*shard, error) {
	for _, name := range names {
		if !slices.ContainsFunc(p.Shards, func(s *shard) bool { return s.isCalled(name) }) {
			return nil, fmt.Errorf("no shard is called %q; there are: %s", name, strings.Join(namesOf(p.Shards), " "))
		}
	}
	var chosen []*shard
	for _, s := range p.Shards {
		if len(names) == 0 || slices.ContainsFunc(names, s.isCalled) {
			chosen = append(chosen, s)
		}
	}
	return chosen, nil
}

func (s *shard) isCalled(name string) bool {
	return s.Name == name || strings.HasPrefix(s.Name, name+"-")
}

func namesOf(shards []*shard) []string {
	var names []string
	for _, s := range shards {
		names = append(names, s.Name)
	}
	return names
}

func testsOf(shards ...*shard) map[test]bool {
	tests := map[test]bool{}
	for _, s := range shards {
		for _, step := range s.Steps {
			for _, t := range step.selected {
				tests[t] = true
			}
		}
	}
	return tests
}
