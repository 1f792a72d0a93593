//go:build unix

package main

import (
	"log/slog"
	"strings"
	"sync/atomic"

	"lockstep/api/health"
	"lockstep/cmd/internal/nodeconfig"
)

type configReloader struct {
	startupConfig        *nodeconfig.Config
	logLevel             *slog.LevelVar
	logger               *slog.Logger
	reloadProblems       atomic.Pointer[health.Problems]
	hasUnusableCertFiles func() bool
}

// reload applies log.level, and reports every other changed setting as needing a restart. It logs
// the names of settings, never their values.
func (r *configReloader) reload() {
	node, found := r.startupConfig.NodeID, new(health.Problems)
	defer r.reloadProblems.Store(found)
	next, err := r.startupConfig.Reread()
	if err != nil {
		r.logger.Error("the configuration file is invalid; no setting was changed, and a restart would fail", "error", err)
		found.Add(health.ConfigInvalid, node, "the configuration file on "+node+" is invalid", "see its log, correct the file, and reload")
		return
	}
	applied := "none"
	if r.logLevel.Level() != next.Log.Level {
		applied = "log.level"
		r.logLevel.Set(next.Log.Level)
	}
	next.Log.Level = r.startupConfig.Log.Level
	pending := r.startupConfig.ChangedKeys(next)
	if len(pending) == 0 {
		r.logger.Info("reloaded the configuration", "applied", applied)
		return
	}
	found.Add(health.RestartRequired, node, node+" has changed settings that need a restart: "+strings.Join(pending, ", "),
		"restart it, or revert them and reload")
	r.logger.Warn("reloaded the configuration; some changed settings need a restart",
		"applied", applied, "restart_required", strings.Join(pending, ","))
}

// currentProblems returns the warnings about the configuration file and the certificate files.
func (r *configReloader) currentProblems() (all health.Problems) {
	if found := r.reloadProblems.Load(); found != nil {
		all = append(all, *found...)
	}
	if node := r.startupConfig.NodeID; r.hasUnusableCertFiles() {
		all.Add(health.ConfigInvalid, node, "the certificate files on "+node+" are unusable, so it is still using the previous ones",
			"see its log, and correct the files before you restart it")
	}
	return all
}
