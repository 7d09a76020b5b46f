package deploy

import (
	"strings"
	"testing"
)

// Labels reach every object and pod, but nothing that is immutable.
func TestChart_labels(t *testing.T) {
	t.Parallel()
	r := upgrade(t, values{
		"commonLabels": values{"team": "a", "part": "any"}, "podLabels": values{"part": "member"},
		"jobs": values{"podLabels": values{"part": "job"}}, "monitoring": values{"podMonitor": true, "rules": true},
		"auth": values{"enabled": true}, "serviceAccount": values{"create": true}, "backup": values{"schedules": values{"daily": "@daily"}},
	}, liveObject("Secret", "conclave", nil))

	for _, o := range r.all {
		parts := map[*object]string{o: "any"}
		if o == r.set {
			parts[o.template()] = "member"
		} else if o.template() != nil {
			parts[o.template()] = "job"
		}

		for labeled, want := range parts {
			if got := labeled.Metadata.Labels; got["team"] != "a" || got["part"] != want {
				t.Errorf("%s %s: the labels are %v, want part=%s", o.Kind, o.Metadata.Name, got, want)
			}
		}
		if text := encode(t, o.raw); strings.Count(text, `"team"`) != len(parts) {
			t.Errorf("a selector or claim template has the label: %s", text)
		}
	}
}

// Only the Service for clients is exposed.
func TestChart_service(t *testing.T) {
	t.Parallel()
	for _, s := range upgrade(t, values{"service": values{"type": "LoadBalancer", "annotations": values{"a": "b"}}}).services {
		exposed := s.raw["spec"].(values)["type"] == "LoadBalancer"
		annotated := s.Metadata.Annotations["a"] == "b"
		if want := s.Metadata.Name == "conclave"; exposed != want || annotated != want {
			t.Errorf("%s: exposed: %t, annotated: %t", s.Metadata.Name, exposed, annotated)
		}
	}
}

func TestChart_monitoring(t *testing.T) {
	t.Parallel()
	specs := map[string]string{}
	for _, o := range upgrade(t, values{"monitoring": values{"podMonitor": true, "rules": true, "labels": values{"release": "p"}}}).all {
		if o.Metadata.Labels["release"] == "p" {
			specs[o.Kind] = encode(t, o.raw["spec"])
		}
	}
	if len(specs) != 2 || !strings.Contains(specs["PodMonitor"], `"replacement":"default/conclave-etcd","targetLabel":"job"`) {
		t.Errorf("the objects for Prometheus are %v", specs)
	}

	rules, err := parseObjects(alerts(t))
	if err != nil || specs["PrometheusRule"] != encode(t, rules[0].raw) {
		t.Errorf("the rules are not those of alerts.yaml (%v): %s", err, specs["PrometheusRule"])
	}
}
