package member

import (
	"cmp"
	"context"
	"errors"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

func alarmCommand() *cli.Command {
	return &cli.Command{
		Name:  "alarm",
		Usage: "List and disarm alarms",
		Subcommands: []*cli.Command{
			{Name: "list", Usage: "List all alarms", Action: session.WithArgs(0, "alarm list command accepts no arguments", listAlarms)},
			{
				Name:        "disarm",
				Usage:       "Disarm all alarms",
				Action:      session.WithArgs(0, "alarm disarm command accepts no arguments", disarmAlarms),
				Description: "Prints the alarms that were disarmed. An alarm that a member raised because it was out of space clears\nautomatically when space is available; a manually raised alarm stays until it is disarmed.\nThe right operate allows disarming NOSPACE. Other alarms require the root role.",
			},
		},
	}
}

func listAlarms(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	resp, err := cl.AlarmList(ctx)
	if err != nil {
		return err
	}
	return printAlarms(s, cl, resp, s.Tabular() || s.OnTerminal())
}

func disarmAlarms(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	if cmdline.Strict(s.CLI.App) {
		resp, err := cl.AlarmDisarm(ctx, &clientv3.AlarmMember{})
		if err != nil {
			return err
		}
		return printAlarms(s, cl, resp, s.OnTerminal())
	}

	disarmed, err := disarmPermitted(ctx, cl)
	if err != nil && len(disarmed.Alarms) == 0 {
		return err
	}
	return cmp.Or(printAlarms(s, cl, disarmed, s.OnTerminal()), err)
}

// disarmPermitted disarms every alarm that the caller may disarm. Unlike etcd's client, it continues after
// a denial, and returns the disarmed alarms together with an error.
func disarmPermitted(ctx context.Context, m clientv3.Maintenance) (*clientv3.AlarmResponse, error) {
	disarmed := &clientv3.AlarmResponse{}
	raised, err := m.AlarmList(ctx)
	if err != nil {
		return disarmed, err
	}

	var denial error
	for _, alarm := range raised.Alarms {
		resp, err := m.AlarmDisarm(ctx, (*clientv3.AlarmMember)(alarm))
		switch {
		case errors.Is(err, rpctypes.ErrPermissionDenied):
			denial = err
		case err != nil:
			return disarmed, err
		default:
			disarmed.Alarms = append(disarmed.Alarms, resp.Alarms...)
		}
	}

	if denial != nil && len(disarmed.Alarms) > 0 {
		return disarmed, problem.WithRemedies(errcode.PermissionDenied, denial,
			problem.Do("disarming the remaining alarms requires the root role; to see them").Run("alarm", "list"))
	}
	return disarmed, denial
}

func printAlarms(s *session.Session, cl *clientv3.Client, resp *clientv3.AlarmResponse, asTable bool) error {
	if asTable {
		return s.Print.Report(printing.Listing(printing.Alarms(resp, s.Names(cl)), "No alarms."))
	}
	return s.Print.Alarm(resp)
}
