package clusterfiles

import (
	"errors"
	"os"
	"path/filepath"
)

// changes are files to write. They are collected first, so that wrong input leaves nothing behind.
type changes struct {
	files []changedFile
}

type changedFile struct {
	name    string // within the cluster's directory
	content []byte
}

func (c *changes) add(name string, content []byte) {
	c.files = append(c.files, changedFile{name: name, content: content})
}

// write replaces each file atomically. Only the owner can read them, at any moment, except for the authority that clients need.
func (c *changes) write(dir string) error {
	for _, f := range c.files {
		name := filepath.Join(dir, f.name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			return err
		}
		if err := replaceFile(name, f.content); err != nil {
			return err
		}
		if f.name != caFile {
			continue
		}
		if err := os.Chmod(name, 0o644); err != nil {
			return err
		}
	}
	return nil
}

func replaceFile(name string, content []byte) error {
	temporary, err := os.CreateTemp(filepath.Dir(name), ".new-") // mode 0600
	if err != nil {
		return err
	}
	_, err = temporary.Write(content)
	err = errors.Join(err, temporary.Sync(), temporary.Close())
	if err == nil {
		err = os.Rename(temporary.Name(), name)
	}
	if err != nil {
		return errors.Join(err, os.Remove(temporary.Name()))
	}
	return nil
}
