package clustercmd

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/node/config"
)

// conversion moves each of Kafka's settings from left to one part of the output.
type conversion struct {
	left map[string]string

	keys          []string // lines of YAML
	topicDefaults []string // likewise, below topic-default
	toDo          []string // what the user must decide
	comments      []string // one for each setting that is not carried over
}

// convert returns a configuration file with the meaning of a broker's settings.
func convert(settings map[string]string) string {
	c := conversion{left: map[string]string{}}
	for name, value := range settings {
		c.left[name] = strings.TrimSpace(value)
	}
	c.noteSecurity()
	anonymous := c.convertListeners()
	c.convertAuthorizer(anonymous)
	c.convertNodeID()
	c.convertMechanisms()
	c.convertKeys()
	c.convertTopicDefaults()
	c.noteReplication(settings)
	for _, name := range slices.Sorted(maps.Keys(c.left)) {
		c.skip(name, whyNot(name))
	}
	return c.text()
}

func (c *conversion) take(name string) (string, bool) {
	value, ok := c.left[name]
	delete(c.left, name)
	return value, ok
}

func (c *conversion) skip(name, why string) {
	delete(c.left, name)
	c.comments = append(c.comments, name+": "+why)
}

// refuse skips a setting that has a counterpart. It is also named at the top: the default may keep less, or allow more.
func (c *conversion) refuse(name string, why error) {
	c.skip(name, "its value is not taken: "+why.Error())
	c.toDo = append(c.toDo, name+" has a value that is not taken, so the default applies: see the end of this file.")
}

func (c *conversion) convertNodeID() {
	id, ok := c.take("broker.id")
	_, hasNodeID := c.left["node.id"]
	switch {
	case !ok:
	case hasNodeID:
		c.skip("broker.id", "node.id takes its place")
	case id == "-1":
		c.skip("broker.id", "ids are not generated: set node.id")
	default:
		c.left["node.id"] = id
	}
}

// convertKeys carries over the settings that have the same name here.
func (c *conversion) convertKeys() {
	for _, d := range config.Definitions() {
		value, ok := c.take(d.Key)
		if !ok {
			continue
		}
		if value == "" {
			c.skip(d.Key, "it is empty, so the default applies")
			continue
		}
		err := c.setKey(d, value)
		if err != nil {
			c.refuse(d.Key, err)
		}
	}
}

// setKey adds a key if the server would accept its value, which it writes with units.
func (c *conversion) setKey(d config.Definition, value string) error {
	loaded, err := config.Load(config.Sources{Flags: map[string][]string{d.Key: {value}}})
	var invalid *config.ValueError
	if errors.As(err, &invalid) {
		return errors.New(invalid.Reason)
	}
	if err != nil {
		return err
	}
	if slices.Contains([]config.Kind{config.Size, config.Duration, config.Bool}, d.Kind) {
		i := slices.IndexFunc(loaded.Values, func(v config.Value) bool { return v.Key == d.Key })
		value = loaded.Values[i].Value
	}
	c.keys = append(c.keys, entry(d.Key, value))
	return nil
}

// convertTopicDefaults carries over the strongest synonym of each topic setting, as Kafka chooses it.
func (c *conversion) convertTopicDefaults() {
	for _, d := range topicconfig.Definitions() {
		strongest := ""
		for _, s := range d.Synonyms {
			value, ok := c.take(s.Name)
			switch {
			case !ok:
			case strongest != "":
				c.skip(s.Name, strongest+" overrides it")
			default:
				strongest = s.Name
				c.setTopicDefault(d, s.Name, value)
			}
		}
	}
}

func (c *conversion) setTopicDefault(d topicconfig.Definition, synonym, value string) {
	value = config.TopicDefaultValue(synonym, value)
	loaded, err := config.Load(config.Sources{Flags: map[string][]string{config.TopicDefault: {d.Name + "=" + value}}})
	if err == nil {
		_, err = topicconfig.Parse(loaded.Server.TopicDefaults)
	}
	var conflict *topicconfig.ConflictError // with the default of another setting, which the file may also change
	if err != nil && !errors.As(err, &conflict) {
		c.refuse(synonym, err)
		return
	}
	c.topicDefaults = append(c.topicDefaults, "  "+entry(d.Name, value))
}

// noteReplication asks for a metadata store if the settings describe a cluster.
func (c *conversion) noteReplication(settings map[string]string) {
	for _, name := range []string{"default.replication.factor", "min.insync.replicas"} {
		n, _ := strconv.Atoi(strings.TrimSpace(settings[name])) // what is no number has its own comment
		if n > 1 {
			c.toDo = append(c.toDo, fmt.Sprintf("%s is %d, which needs a cluster: set meta-url and store, or 1 for a single node.", name, n))
		}
	}
}

// entry returns a line of YAML whose value reads back as the same text.
func entry(key, value string) string {
	var back map[string]yaml.Node
	line := key + ": " + value
	err := yaml.Unmarshal([]byte(line), &back)
	if err != nil || back[key].Value != value || back[key].Tag == "!!null" || render.Text(value) != value {
		return key + ": " + strconv.Quote(value)
	}
	return line
}

func (c *conversion) text() string {
	slices.Sort(c.comments)
	var sections []string
	add := func(title, prefix string, lines []string) {
		if len(lines) == 0 {
			return
		}
		section := title + "\n"
		for _, line := range lines {
			section += prefix + render.Text(line) + "\n"
		}
		sections = append(sections, section)
	}
	add("# To decide before the first start:", "# - ", c.toDo)
	add("# Converted from the settings of a Kafka broker.", "", c.keys)
	add(config.TopicDefault+":", "", c.topicDefaults)
	add("# Not carried over:", "# ", c.comments)
	return strings.Join(sections, "\n")
}
