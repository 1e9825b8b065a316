package clusterfiles

import (
	"bytes"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tidemark-io/tidemark/internal/node/config"
)

// settings is a node's YAML file. Changing a key keeps the user's other keys and comments.
type settings struct {
	document *yaml.Node
}

func newSettings() settings {
	root := &yaml.Node{Kind: yaml.MappingNode}
	return settings{document: &yaml.Node{Kind: yaml.DocumentNode, Content: []*yaml.Node{root}}}
}

func readSettings(dir string, n node) (settings, error) {
	file := filepath.Join(dir, n.name, settingsFile)
	text, err := os.ReadFile(file)
	if err != nil {
		return settings{}, err
	}
	s := settings{document: &yaml.Node{}}
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	if err := decoder.Decode(s.document); err != nil {
		return settings{}, fmt.Errorf("%s: %w", file, err)
	}
	if decoder.Decode(&yaml.Node{}) == nil {
		return settings{}, fmt.Errorf("%s has several YAML documents; merge them", file)
	}
	return s, nil
}

// find returns the position of a key among the alternating keys and values, or -1.
func (s settings) find(key string) int {
	entries := s.document.Content[0].Content
	for i := 0; i < len(entries); i += 2 {
		if entries[i].Value == key {
			return i
		}
	}
	return -1
}

func (s settings) set(key, value string) {
	root := s.document.Content[0]
	scalar := &yaml.Node{Kind: yaml.ScalarNode, Value: value}
	if i := s.find(key); i >= 0 {
		root.Content[i+1] = scalar
		return
	}
	root.Content = append(root.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, scalar)
}

// setTopicDefault is for settings that have no topic-default yet.
func (s settings) setTopicDefault(name, value string) {
	defaults := newSettings()
	defaults.set(name, value)
	root := s.document.Content[0]
	root.Content = append(root.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: config.TopicDefault}, defaults.document.Content[0])
}

func (s settings) remove(key string) {
	if i := s.find(key); i >= 0 {
		root := s.document.Content[0]
		root.Content = slices.Delete(root.Content, i, i+2)
	}
}

// setNode sets the keys that differ between nodes.
func (s settings) setNode(n node, all []node, dataDir string) {
	host := hostOf(n.kafka)
	listen := "0.0.0.0"
	if isLoopback(host) {
		listen = host
	}
	if n.sharesMachine(all) {
		dataDir = path.Join(dataDir, n.name)
	}
	p := n.ports()
	s.set("node.id", strconv.Itoa(int(n.id)))
	s.set("data-dir", dataDir)
	s.set("listen-host", listen)
	s.set("kafka-listen", "SASL_SSL://"+join(listen, p.kafka))
	s.set("kafka-advertise", n.kafka)
	s.set("flight-listen", "SASL_SSL://"+join(listen, p.flight))
	s.set("flight-advertise", join(host, p.flight))
	s.set("http-listen", "SASL_SSL://"+join(listen, p.http))
	if p.postgres != 0 {
		s.set("postgres-listen", "SASL_SSL://"+join(listen, p.postgres))
	} else {
		s.remove("postgres-listen") // of the node whose settings were copied
	}
	s.set("tls-cert", config.FileDir+listenerCertFile)
	s.set("tls-key", config.FileDir+listenerCertFile)
	s.set("meta-cacert", config.FileDir+etcdCAFile)
	s.set("meta-cert", config.FileDir+etcdCertFile)
	s.set("meta-key", config.FileDir+etcdCertFile)
}

func (s settings) setVoters(voters []config.EtcdVoter) {
	items := make([]string, len(voters))
	for i, voter := range voters {
		items[i] = voter.String()
	}
	s.set("etcd-voters", strings.Join(items, ","))
}

func (s settings) addTo(out *changes, n node) error {
	text, err := yaml.Marshal(s.document)
	out.add(filepath.Join(n.name, settingsFile), text)
	return err
}
