package main

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
)

// mistakesDir has one folder for each subject, and in it one file for each mistake.
const mistakesDir = "internal/testing/planted/testdata"

// mistake is a wrong change of the source, with the tests that must fail on it.
type mistake struct {
	name  string // SUBJECT/NAME
	tests []test
	edits []edit
}

// test selects tests of one package.
type test struct {
	dir     string
	pattern string // for -run
	env     []string
}

// edit replaces a text that occurs once in a file.
type edit struct{ file, old, new string }

const replacementHeading = "becomes"

var heading = regexp.MustCompile(`(?m)^-- (\S+) --\n`)

// readMistakes returns the mistakes of a repository, in the order of their names.
func readMistakes(root fs.FS) ([]mistake, error) {
	files, err := fs.Glob(root, mistakesDir+"/*/*")
	if err != nil {
		return nil, err
	}
	var all []mistake
	for _, file := range files {
		text, err := fs.ReadFile(root, file)
		if err != nil {
			return nil, err
		}
		m, err := parseMistake(string(text))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		m.name = strings.TrimSuffix(strings.TrimPrefix(file, mistakesDir+"/"), ".txt")
		all = append(all, m)
	}
	return all, nil
}

func parseMistake(text string) (mistake, error) {
	var m mistake
	headings := heading.FindAllStringSubmatch(text, -1)
	sections := heading.Split(text, -1)
	for line := range strings.Lines(sections[0]) {
		rest, isTest := strings.CutPrefix(line, "test:")
		if !isTest {
			continue
		}
		words := strings.Fields(rest)
		if len(words) < 2 {
			return m, errors.New("a test needs a directory and a pattern")
		}
		m.tests = append(m.tests, test{dir: words[0], pattern: words[1], env: words[2:]})
	}
	for i := 0; i < len(headings); i += 2 {
		if i+1 == len(headings) || headings[i+1][1] != replacementHeading {
			return m, fmt.Errorf("the text of %s is not followed by -- %s --", headings[i][1], replacementHeading)
		}
		m.edits = append(m.edits, edit{
			file: headings[i][1],
			old:  strings.TrimSuffix(sections[i+1], "\n"),
			new:  strings.TrimSuffix(sections[i+2], "\n"),
		})
	}
	if len(m.tests) == 0 || len(m.edits) == 0 {
		return m, errors.New("a mistake needs a test and an edit")
	}
	return m, nil
}

// apply returns the changed files by their names. It writes nothing.
func (m mistake) apply(root fs.FS) (map[string]string, error) {
	changed := map[string]string{}
	for _, e := range m.edits {
		source, isChanged := changed[e.file]
		if !isChanged {
			data, err := fs.ReadFile(root, e.file)
			if err != nil {
				return nil, err
			}
			source = string(data)
		}
		if count := strings.Count(source, e.old); count != 1 {
			return nil, fmt.Errorf("the edit no longer applies: %s has this text %d times:\n%s", e.file, count, e.old)
		}
		changed[e.file] = strings.Replace(source, e.old, e.new, 1)
	}
	return changed, nil
}
