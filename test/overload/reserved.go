package overload

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
)

const (
	heldMetric = "conclave_memory_held_bytes"
	// heldSlack allows for the requests of the well-behaved clients. It is less than one large put.
	heldSlack = 768 << 10
)

var heldSeries = regexp.MustCompile(`(?m)^` + heldMetric + `(\S*) (\S+)$`)

// heldMemory returns the bytes that a member has reserved for clients, by kind. It is empty for etcd.
func (c *cluster) heldMemory(member int) (map[string]float64, error) {
	metrics, _, err := c.Members[member].Get("/metrics", requestTimeout)
	if err != nil {
		return nil, err
	}
	held := map[string]float64{}
	for _, series := range heldSeries.FindAllStringSubmatch(metrics, -1) {
		if held[series[1]], err = strconv.ParseFloat(series[2], 64); err != nil {
			return nil, err
		}
	}
	return held, nil
}

// verifyReleased waits until the member reserves no more memory than before the loads.
func (w *witness) verifyReleased() error {
	if w.cluster.Etcd {
		return nil
	}
	if len(w.heldBefore) == 0 {
		return fmt.Errorf("the member does not report %s", heldMetric)
	}
	return w.cluster.retry(func(context.Context) error {
		held, err := w.cluster.heldMemory(w.member)
		for kind, now := range held {
			if before := w.heldBefore[kind]; now < 0 || now > before+heldSlack {
				return fmt.Errorf("%s%s is %.0f, and was %.0f before the loads", heldMetric, kind, now, before)
			}
		}
		return err
	})
}
