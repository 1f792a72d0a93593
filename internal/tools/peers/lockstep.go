package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"
)

// lockstepCluster is a cluster of three nodes as `lockstepd dev` starts it, with mutual TLS and
// syncs.
type lockstepCluster struct {
	processes
	command string
	data    string
}

func startLockstep(ctx context.Context, dir string, o options) (*lockstepCluster, error) {
	c := &lockstepCluster{command: o.lockstep, data: filepath.Join(dir, "lockstep")}
	if err := c.start(dir, "lockstep", o.lockstepd, "dev", "--data", c.data); err != nil {
		return nil, err
	}
	err := until(ctx, func(ctx context.Context) error {
		return exec.CommandContext(ctx, c.command, "--data", c.data, "lock", "/ready", "--", "true").Run()
	})
	if err != nil {
		c.stop()
		return nil, fmt.Errorf("lockstep: %w", err)
	}
	return c, nil
}

// measure runs `lockstep bench` for one row.
func (c *lockstepCluster) measure(ctx context.Context, clients int, o options) (sample, error) {
	cmd := exec.CommandContext(ctx, c.command, "--data", c.data, "bench", "-o", "json", "--breakdown=false", "--runs", "1",
		"--clients", strconv.Itoa(clients), "--connections", strconv.Itoa(o.connections),
		"--duration", o.duration.String(), "--warmup", o.warmup.String())
	before := c.computed()
	out, err := cmd.Output()
	if err != nil {
		return sample{}, err
	}
	var told struct {
		Rows []struct {
			PairsPerSecond float64       `json:"pairs_per_second"`
			AcquireP50     time.Duration `json:"acquire_p50_ns"`
		} `json:"rows"`
	}
	if err := json.Unmarshal(out, &told); err != nil || len(told.Rows) != 1 {
		return sample{}, fmt.Errorf("%s bench told something else than one row: %w", c.command, err)
	}
	computed := c.computed() - before + cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	pairs := told.Rows[0].PairsPerSecond
	return sample{pairs, told.Rows[0].AcquireP50, perPair(computed, pairs, o)}, nil
}
