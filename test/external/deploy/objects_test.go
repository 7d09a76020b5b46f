package deploy

import (
	"encoding/json"
	"errors"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"
)

// object has the fields that the tests read, for every kind of Kubernetes object. The API server
// validates the complete objects: see controlPlane.validate.
type object struct {
	APIVersion, Kind string
	Metadata         metadata
	Data             map[string]string
	Spec             spec
	raw              map[string]any
}

type metadata struct {
	Name, ResourceVersion string
	Labels, Annotations   map[string]string
}

type spec struct {
	podSpec
	Template    *object
	JobTemplate *object
	ServiceName string
	Replicas    int
	// The following are those of a Service, although other kinds have a selector too.
	Selector                 map[string]any
	ClusterIP                string
	PublishNotReadyAddresses bool
	Ports                    []struct {
		Name string
		Port uint16
	}
	VolumeClaimTemplates []*object
}

type podSpec struct {
	Containers                                                      []podContainer
	Volumes                                                         []volume
	Subdomain, RestartPolicy, ServiceAccountName, PriorityClassName string
	NodeName                                                        string
	Affinity                                                        map[string]any
	TopologySpreadConstraints                                       []any
	SecurityContext, NodeSelector                                   map[string]any
	ImagePullSecrets, Tolerations                                   []any
}

type podContainer struct {
	Image, ImagePullPolicy string
	Args                   []string
	Env                    []struct {
		Name, Value string
		ValueFrom   *struct {
			FieldRef        struct{ FieldPath string }
			ConfigMapKeyRef struct{ Name, Key string }
			SecretKeyRef    struct{ Name, Key string }
		}
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	VolumeMounts               []volumeMount
	SecurityContext, Resources map[string]any
}

type volumeMount struct{ Name, MountPath string }

type volume struct {
	Name                  string
	Secret                *secretVolume
	PersistentVolumeClaim *struct{ ClaimName string }
}

type secretVolume struct {
	SecretName  string
	DefaultMode uint32
	Optional    bool
}

// template returns the pod template of a workload, or nil for other objects.
func (o *object) template() *object {
	if o.Spec.JobTemplate != nil {
		return o.Spec.JobTemplate.template()
	}
	return o.Spec.Template
}

// pod returns the pod specification of a workload.
func (o *object) pod() podSpec { return o.template().Spec.podSpec }

// parseObjects reads a stream of YAML documents. A duplicate key or a value of the wrong type is an error.
func parseObjects(text string) ([]*object, error) {
	var all []*object
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		o := &object{}
		if err := decoder.Decode(&o.raw); errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		if o.raw == nil {
			continue
		}

		encoded, err := json.Marshal(o.raw)
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(encoded, o); err != nil {
			return nil, err
		}
		all = append(all, o)
	}
}
