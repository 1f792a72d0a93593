//go:build unix

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v4"

	"lockstep/internal/settings"
)

// The types have the fields of Kubernetes' objects that have to fit each other or this program.
type (
	object struct {
		Metadata struct{ Name, Namespace string }
		Data     map[string]string
		Spec     struct {
			pod                      // of a Pod
			ClusterIP                string
			PublishNotReadyAddresses bool
			MaxUnavailable           int
			PodManagementPolicy      string
			ServiceName              string
			Replicas                 int
			Selector                 json.RawMessage
			Ports                    []struct {
				Port     int
				Protocol string
			}
			Template struct {
				Metadata struct{ Labels map[string]string }
				Spec     pod
			}
			VolumeClaimTemplates []claim
		}
	}
	pod struct {
		TerminationGracePeriodSeconds int
		SecurityContext               struct{ RunAsUser, FsGroup int }
		Containers                    []container
		Volumes                       []volume
	}
	container struct {
		Image                                       string
		Command, Args                               []string
		StartupProbe, LivenessProbe, ReadinessProbe struct{ Exec struct{ Command []string } }
		VolumeMounts                                []struct{ Name, MountPath, SubPath, SubPathExpr string }
	}
	volume struct {
		Name                  string
		Secret                secret
		Projected             struct{ Sources []struct{ Secret secret } }
		PersistentVolumeClaim struct{ ClaimName string }
	}
	secret struct {
		Name, SecretName string
		Items            []struct{ Key, Path string }
	}
	claim struct {
		Metadata struct{ Name string }
		Spec     map[string]any
	}
)

// manifest returns the only object of a kind in a file.
func manifest[T any](t *testing.T, file, kind string) (found T) {
	t.Helper()
	decoder := yaml.NewDecoder(strings.NewReader(packaged(t, "kubernetes/"+file)))
	for {
		var document map[string]any
		err := decoder.Decode(&document)
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(t, err, file)
		if document["kind"] == kind {
			text, err := json.Marshal(document) // its decoder knows the names of the fields without tags
			require.NoError(t, err)
			require.NoError(t, json.Unmarshal(text, &found))
			return found
		}
	}
	require.Fail(t, "no "+kind+" in "+file)
	return found
}

// secrets returns the files of secrets that the containers of a pod can read, as secret/key.
func (p *pod) secrets() (files []string) {
	for _, c := range p.Containers {
		for _, m := range c.VolumeMounts {
			i := slices.IndexFunc(p.Volumes, func(v volume) bool { return v.Name == m.Name })
			if i < 0 {
				continue // a claim of the StatefulSet
			}
			all := []secret{p.Volumes[i].Secret}
			for _, source := range p.Volumes[i].Projected.Sources {
				all = append(all, source.Secret)
			}
			for _, s := range all {
				files = append(files, s.seen(m.SubPath+m.SubPathExpr)...)
			}
		}
	}
	return files
}

// seen returns the files of the secret that a mount shows: one, the items, or all.
func (s *secret) seen(one string) (files []string) {
	name := s.Name + s.SecretName
	switch {
	case name == "":
	case one != "":
		files = []string{name + "/" + one}
	case len(s.Items) == 0:
		files = []string{name + "/*"}
	default:
		for _, item := range s.Items {
			files = append(files, name+"/"+item.Key)
		}
	}
	return files
}

// at returns where a container finds a volume.
func (c *container) at(volume string) string {
	for _, m := range c.VolumeMounts {
		if m.Name == volume {
			return m.MountPath
		}
	}
	return ""
}

func TestKubernetesExample(t *testing.T) {
	const file = "lockstep.yaml"
	set, service := manifest[object](t, file, "StatefulSet"), manifest[object](t, file, "Service")
	namespace := manifest[object](t, file, "Namespace").Metadata.Name
	budget, config := manifest[object](t, file, "PodDisruptionBudget"), manifest[object](t, file, "ConfigMap")
	for _, o := range []object{set, service, budget, config} {
		assert.Equal(t, namespace, o.Metadata.Namespace)
	}
	labels, err := json.Marshal(set.Spec.Template.Metadata.Labels)
	require.NoError(t, err)
	assert.JSONEq(t, string(labels), string(service.Spec.Selector))
	for _, o := range []object{set, budget} {
		assert.JSONEq(t, `{"matchLabels":`+string(labels)+`}`, string(o.Spec.Selector))
	}
	assert.Equal(t, set.Spec.ServiceName, service.Metadata.Name)
	assert.Equal(t, "None", service.Spec.ClusterIP)
	assert.True(t, service.Spec.PublishNotReadyAddresses, "nodes that wait for each other are not ready")
	assert.Equal(t, "Parallel", set.Spec.PodManagementPolicy, "a cluster forms when all nodes run")
	assert.Equal(t, port+"UDP", fmt.Sprint(service.Spec.Ports[0].Port, service.Spec.Ports[0].Protocol))
	assert.Equal(t, port+"TCP", fmt.Sprint(service.Spec.Ports[1].Port, service.Spec.Ports[1].Protocol))
	assert.Equal(t, (set.Spec.Replicas-1)/2, budget.Spec.MaxUnavailable)
	pod := set.Spec.Template.Spec
	assert.Greater(t, time.Duration(pod.TerminationGracePeriodSeconds)*time.Second, settings.Default().Stop.Timeout)

	c := pod.Containers[0]
	path := accepts(t, append([]string{"/usr/bin/lockstepd"}, c.Args...))
	for _, command := range [][]string{c.StartupProbe.Exec.Command, c.LivenessProbe.Exec.Command, c.ReadinessProbe.Exec.Command} {
		assert.Equal(t, path, accepts(t, command))
	}
	assert.Contains(t, c.ReadinessProbe.Exec.Command, "--ready")
	assert.NotContains(t, append(c.LivenessProbe.Exec.Command, c.StartupProbe.Exec.Command...),
		"--ready", "nodes that wait for a quorum must not be restarted")
	assert.Equal(t, filepath.Dir(path), c.at("config"))
	assert.Equal(t, dataDir, c.at("data"))
	for i := range set.Spec.Replicas {
		name := fmt.Sprintf("%s-%d", set.Metadata.Name, i)
		var flags []string
		for _, arg := range c.Args {
			if arg != "serve" && !strings.HasPrefix(arg, "--config") {
				flags = append(flags, strings.ReplaceAll(arg, "$(POD_NAME)", name))
			}
		}
		loaded := validate(t, config.Data[filepath.Base(path)], flags...)
		assert.Len(t, loaded.Members, set.Spec.Replicas)
		assert.Equal(t, c.at("backups"), loaded.Backup.Directory)
		assert.True(t, loaded.Admin.TLS(), "Prometheus reaches it")
		host := fmt.Sprintf("%s.%s.%s.svc:", name, set.Spec.ServiceName, namespace)
		assert.Equal(t, host+port, loaded.Members[name])
		assert.Contains(t, packaged(t, "prometheus/prometheus.yaml"), host+strings.TrimPrefix(loaded.Admin.Listen, ":"))
	}
}

// TestKeysInKubernetes checks that no pod sees a key that it does not need, and that all have the same version and user.
func TestKeysInKubernetes(t *testing.T) {
	nodes := manifest[object](t, "lockstep.yaml", "StatefulSet").Spec
	for name, c := range map[string]struct {
		pod  pod
		keys []string
	}{
		"node": {
			nodes.Template.Spec, []string{"lockstep-nodes/ca.pem", "lockstep-nodes/$(POD_NAME).pem", "lockstep-nodes/$(POD_NAME)-key.pem"},
		},
		"operator": {manifest[object](t, "operator.yaml", "Deployment").Spec.Template.Spec, []string{"lockstep-operator/*"}},
		"restore": {
			manifest[object](t, "restore.yaml", "Pod").Spec.pod,
			[]string{"lockstep-nodes/ca.pem", "lockstep-nodes/lockstep-0.pem", "lockstep-nodes/lockstep-0-key.pem"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, c.keys, c.pod.secrets())
			assert.Len(t, c.pod.Containers, 1)
			image := c.pod.Containers[0].Image
			assert.Regexp(t, `:v\d+\.\d+\.\d+$`, image, "a pod that moves must not upgrade its node")
			assert.Equal(t, nodes.Template.Spec.Containers[0].Image, image)
			assert.Equal(t, []int{uid, uid}, []int{c.pod.SecurityContext.RunAsUser, c.pod.SecurityContext.FsGroup})
		})
	}
}

// TestRestoreInKubernetes checks that the pod writes to the volume that lockstep-0 finds, as that node would.
func TestRestoreInKubernetes(t *testing.T) {
	set, restore := manifest[object](t, "lockstep.yaml", "StatefulSet"), manifest[object](t, "restore.yaml", "Pod").Spec
	created := manifest[claim](t, "restore.yaml", "PersistentVolumeClaim")
	node, c := set.Spec.Template.Spec.Containers[0], restore.Containers[0]
	for _, template := range set.Spec.VolumeClaimTemplates {
		name := template.Metadata.Name
		i := slices.IndexFunc(restore.Volumes, func(v volume) bool { return v.Name == name })
		assert.Equal(t, name+"-"+set.Metadata.Name+"-0", restore.Volumes[i].PersistentVolumeClaim.ClaimName)
		assert.Equal(t, node.at(name), c.at(name))
		if name == "data" {
			assert.Equal(t, restore.Volumes[i].PersistentVolumeClaim.ClaimName, created.Metadata.Name)
			assert.Equal(t, template.Spec, created.Spec)
		}
	}
	assert.Equal(t, node.at("config"), c.at("config"))
	assert.Equal(t, c.at("backups"), c.Command[len(c.Command)-1])
	for _, arg := range node.Args[1:] {
		arg = strings.ReplaceAll(strings.Replace(arg, "--config", "--node-config", 1), "$(POD_NAME)", "lockstep-0")
		assert.Contains(t, c.Args, arg)
	}
}
