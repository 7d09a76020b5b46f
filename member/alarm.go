package member

import (
	"context"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Alarms lists the raised alarms that this member knows.
func (m *Member) Alarms(context.Context) (*pb.AlarmResponse, error) {
	return m.alarmsOf(pb.AlarmType_NONE), nil
}

// alarmsOf lists the alarms of a type, all for NONE.
func (m *Member) alarmsOf(t pb.AlarmType) *pb.AlarmResponse {
	view := m.View()
	resp := &pb.AlarmResponse{Header: m.Header(view.KV.Rev())}
	for _, a := range view.Alarms.All() {
		if t == pb.AlarmType_NONE || t == a.Type {
			resp.Alarms = append(resp.Alarms, &pb.AlarmMember{MemberID: a.Member, Alarm: a.Type})
		}
	}
	return resp
}

// Alarm handles a user's request about alarms. GET lists the alarms of a type, or all of them
// for NONE, and ignores the member id. ACTIVATE raises an alarm, or nothing for NONE. DEACTIVATE
// clears an alarm, and returns it if it was raised. An alarm that a user has raised stays until
// a user clears it.
func (m *Member) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if r.Action == pb.AlarmRequest_GET {
		if err := m.linearize(ctx); err != nil {
			return nil, err
		}
		return m.alarmsOf(r.Alarm), nil
	}
	return m.changeAlarm(ctx, fsm.KindAlarm, r)
}

// RaiseAlarm raises an alarm on behalf of the cluster rather than a user, about this member or another one.
// It does nothing if the alarm is already raised. Errors: those of a write.
func (m *Member) RaiseAlarm(ctx context.Context, t pb.AlarmType, member uint64) error {
	if _, raised := m.View().Alarms.Get(t, member); raised {
		return nil
	}
	_, err := m.changeAlarm(ctx, fsm.KindOwnAlarm, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: member, Alarm: t})
	return err
}

// ClearAlarm clears an alarm that RaiseAlarm has raised. It does not clear a user's alarm.
// Errors: those of a write.
func (m *Member) ClearAlarm(ctx context.Context, t pb.AlarmType, member uint64) error {
	if a, raised := m.View().Alarms.Get(t, member); !raised || !a.Own {
		return nil
	}
	_, err := m.changeAlarm(ctx, fsm.KindOwnAlarm, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: member, Alarm: t})
	return err
}

// changeAlarm replicates a change of the alarms. No raised alarm forbids it.
func (m *Member) changeAlarm(ctx context.Context, kind fsm.Kind, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	resp, err := m.proposer.Propose(ctx, m.origin(ctx), kind, r)
	if err != nil {
		return nil, err
	}

	out := resp.(*pb.AlarmResponse)
	out.Header = m.Header(m.View().KV.Rev())

	level := zerolog.InfoLevel
	if r.Action == pb.AlarmRequest_ACTIVATE {
		level = zerolog.WarnLevel
	}
	for _, a := range out.Alarms {
		m.cfg.Log.WithLevel(level).Str("action", r.Action.String()).Str("alarm", a.Alarm.String()).Uint64("member", a.MemberID).Bool("by-user", kind == fsm.KindAlarm).Msg("alarm changed")
	}
	return out, nil
}

var alarmsDesc = prometheus.NewDesc("etcd_debugging_server_alarms",
	"Alarms for every member in cluster. 1 for 'server_id' label with current ID. 2 for 'alarm_type' label with type of this alarm",
	[]string{"server_id", "alarm_type"}, nil)

// collectAlarms sends etcd's metric of alarms: 1 for each raised alarm.
func (m *Member) collectAlarms(out chan<- prometheus.Metric) {
	for _, e := range m.View().Alarms.All() {
		out <- prometheus.MustNewConstMetric(alarmsDesc, prometheus.GaugeValue, 1, strconv.FormatUint(e.Member, 16), e.Type.String())
	}
}
