//go:build peers

package deploy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

type metadata struct {
	Name, UID, DeletionTimestamp string
	Labels, Annotations          map[string]string
}

func (m metadata) hasLabels(selector map[string]string) bool {
	for name, value := range selector {
		if m.Labels[name] != value {
			return false
		}
	}
	return true
}

// pod has the fields that the chart sets and a kubelet acts on.
type pod struct {
	Metadata metadata
	Spec     struct {
		NodeName, Subdomain           string
		TerminationGracePeriodSeconds int
		SecurityContext               struct{ RunAsUser, RunAsGroup, FSGroup int }
		Containers                    []container
		Volumes                       []volume
	}
}

type container struct {
	Args []string
	Env  []struct {
		Name, Value string
		ValueFrom   struct {
			FieldRef     *struct{ FieldPath string }
			SecretKeyRef *struct{ Name, Key string }
		}
	}
	EnvFrom []struct {
		SecretRef struct {
			Name     string
			Optional bool
		}
	}
	VolumeMounts []struct {
		Name, MountPath string
		ReadOnly        bool
	}
	SecurityContext               struct{ ReadOnlyRootFilesystem bool }
	ReadinessProbe, LivenessProbe *probe
}

type probe struct {
	HTTPGet *struct {
		Scheme, Path string
		Port         int
	}
	TCPSocket                                       struct{ Port int }
	PeriodSeconds, TimeoutSeconds, FailureThreshold int
}

type volume struct {
	Name      string
	ConfigMap *struct {
		Name        string
		DefaultMode os.FileMode
	}
	Secret *struct {
		SecretName  string
		DefaultMode os.FileMode
	}
	PersistentVolumeClaim *struct{ ClaimName string }
}

// sandbox is the root directory of a pod's container, with its volumes mounted.
type sandbox struct {
	root string
	// script runs its arguments in the container's network and root, as its user and with only its environment.
	script  string
	command []string
}

func newSandbox(dir string, i *image, p pod, network podNetwork, script string) (sandbox, error) {
	c := p.Spec.Containers[0]
	s := sandbox{root: filepath.Join(dir, "root"), script: script, command: slices.Concat(i.config.Entrypoint, c.Args)}
	if err := s.mount(dir, i, p); err != nil {
		return s, err
	}
	env, err := environment(i, p)
	if err != nil {
		return s, err
	}
	chroot, err := exec.LookPath("chroot")
	if err != nil {
		return s, err
	}
	text := "#!/bin/sh\nexec nsenter --net=/run/netns/" + network.name + " env -i"
	for name, value := range env {
		text += " '" + strings.ReplaceAll(name+"="+value, "'", `'\''`) + "'"
	}
	user := p.Spec.SecurityContext
	text += fmt.Sprintf(" %s --userspec=%d:%d --groups=%d %s \"$@\"\n", chroot, user.RunAsUser, user.RunAsGroup, user.FSGroup, s.root)
	// Another process writes it: a child that this one forks meanwhile would keep it open, and so not executable.
	_, err = try(context.Background(), text, "install", "-m", "755", "/dev/stdin", script)
	return s, err
}

func (s sandbox) mount(dir string, i *image, p pod) error {
	if _, err := try(context.Background(), "", "sh", "-c", `mkdir -p "$0" && cp -al "$1/." "$0" && touch "$0/etc/hosts"`, s.root, i.root); err != nil {
		return err
	}
	if err := errors.Join(bind(s.root, s.root), bind(podHosts(), s.root+"/etc/hosts"), os.MkdirAll(s.root+"/proc", 0o755), bind("/proc", s.root+"/proc")); err != nil {
		return err
	}
	c := p.Spec.Containers[0]
	for _, m := range c.VolumeMounts {
		v := p.Spec.Volumes[slices.IndexFunc(p.Spec.Volumes, func(v volume) bool { return v.Name == m.Name })]
		source, err := v.prepare(filepath.Join(dir, v.Name), p.Spec.SecurityContext.FSGroup)
		if err != nil {
			return err
		}
		target := filepath.Join(s.root, m.MountPath)
		if err = errors.Join(os.MkdirAll(target, 0o755), bind(source, target)); err == nil && m.ReadOnly {
			err = readOnly(target)
		}
		if err != nil {
			return err
		}
	}
	if c.SecurityContext.ReadOnlyRootFilesystem {
		return readOnly(s.root)
	}
	return nil
}

func (s sandbox) remove() error { return syscall.Unmount(s.root, syscall.MNT_DETACH) }

// prepare returns the directory of a volume, which is dir unless it is persistent. It belongs to root and the group.
func (v volume) prepare(dir string, group int) (_ string, err error) {
	var files struct{ Data map[string][]byte }
	var mode os.FileMode
	switch {
	case v.PersistentVolumeClaim != nil:
		if dir, err = claimedDirectory(v.PersistentVolumeClaim.ClaimName); err == nil {
			err = os.MkdirAll(filepath.Join(dir, "lost+found"), 0o700) // as on a new ext4
		}
	case v.Secret != nil:
		mode = v.Secret.DefaultMode
		err = callAPI(http.MethodGet, inNamespace+"/secrets/"+v.Secret.SecretName, nil, &files)
	case v.ConfigMap != nil:
		var texts struct{ Data map[string]string }
		mode = v.ConfigMap.DefaultMode
		err = callAPI(http.MethodGet, inNamespace+"/configmaps/"+v.ConfigMap.Name, nil, &texts)
		files.Data = map[string][]byte{}
		for name, text := range texts.Data {
			files.Data[name] = []byte(text)
		}
	}
	if err != nil {
		return "", err
	}
	err = errors.Join(os.MkdirAll(dir, 0o755), os.Chown(dir, 0, group), os.Chmod(dir, 0o775|os.ModeSetgid))
	for name, content := range files.Data {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), content, mode))
	}
	return dir, err
}

func claimedDirectory(name string) (string, error) {
	var claim struct{ Spec struct{ VolumeName string } }
	if err := callAPI(http.MethodGet, inNamespace+"/persistentvolumeclaims/"+name, nil, &claim); err != nil {
		return "", err
	}
	var disk struct {
		Spec struct{ HostPath struct{ Path string } }
	}
	err := callAPI(http.MethodGet, "/api/v1/persistentvolumes/"+claim.Spec.VolumeName, nil, &disk)
	return disk.Spec.HostPath.Path, err
}

var (
	reference  = regexp.MustCompile(`\$\(\w+\)`)
	labelField = regexp.MustCompile(`^metadata\.labels\['(.+)'\]$`)
)

// environment returns the image's variables, overridden by those of envFrom, and then by those of env.
func environment(i *image, p pod) (map[string]string, error) {
	own := map[string]string{}
	c := p.Spec.Containers[0]
	for _, from := range c.EnvFrom {
		var found struct{ Data map[string][]byte }
		if err := callAPI(http.MethodGet, inNamespace+"/secrets/"+from.SecretRef.Name, nil, &found); err != nil && !from.SecretRef.Optional {
			return nil, err
		}
		for name, value := range found.Data {
			own[name] = string(value)
		}
	}
	for _, e := range c.Env {
		field, key := e.ValueFrom.FieldRef, e.ValueFrom.SecretKeyRef
		switch {
		case key != nil:
			var found struct{ Data map[string][]byte }
			if err := callAPI(http.MethodGet, inNamespace+"/secrets/"+key.Name, nil, &found); err != nil {
				return nil, err
			}
			own[e.Name] = string(found.Data[key.Key])
		case field == nil:
			own[e.Name] = reference.ReplaceAllStringFunc(e.Value, func(text string) string {
				if value, defined := own[strings.Trim(text, "$()")]; defined {
					return value
				}
				return text
			})
		case field.FieldPath == "metadata.name":
			own[e.Name] = p.Metadata.Name
		case labelField.MatchString(field.FieldPath):
			own[e.Name] = p.Metadata.Labels[labelField.FindStringSubmatch(field.FieldPath)[1]]
		default:
			return nil, fmt.Errorf("the stand-in does not know the field %s", field.FieldPath)
		}
	}
	for _, variable := range i.config.Env {
		name, value, _ := strings.Cut(variable, "=")
		if _, overridden := own[name]; !overridden {
			own[name] = value
		}
	}
	return own, nil
}
