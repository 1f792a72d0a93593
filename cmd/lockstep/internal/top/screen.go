package top

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"

	"lockstep/client"
	"lockstep/cmd/internal/render"
)

const sampleTimeout = 10 * time.Second

// Config configures the display.
type Config struct {
	RefreshInterval time.Duration
	SortOrder       render.TopSortOrder
	// TakeSample returns the current state.
	TakeSample func(ctx context.Context) (render.TopSample, error)
	// FormatError formats an error as a single line.
	FormatError func(error) string
}

// Run displays samples until the user quits, the cluster rejects this client, or ctx is canceled. It
// always restores the terminal before returning.
func Run(ctx context.Context, cfg Config, terminal io.Writer) error {
	last, err := tea.NewProgram(newScreenModel(ctx, cfg), tea.WithContext(ctx), tea.WithOutput(terminal), tea.WithoutSignalHandler()).Run()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if s, ok := last.(screenModel); ok && err == nil {
		return s.permissionErr
	}
	return err
}

type screenModel struct {
	ctx           context.Context //nolint:containedctx // bubbletea callbacks do not receive a context
	cfg           Config
	columns, rows int
	lastSample    render.TopSample
	hasSample     bool
	errorMessage  string
	// permissionErr is the permission error that stopped the display, if any.
	permissionErr error
	// nextSampleSeq is used to ignore stale timers.
	nextSampleSeq int
	isSampling    bool
}

type (
	sampleResultMsg struct {
		sample render.TopSample
		err    error
	}
	sampleDueMsg int
)

var _ tea.Model = screenModel{}

func newScreenModel(ctx context.Context, cfg Config) screenModel {
	return screenModel{ctx: ctx, cfg: cfg, columns: 80, rows: 24, isSampling: true}
}

// Init implements tea.Model.
func (s screenModel) Init() tea.Cmd { return s.takeSample }

func (s screenModel) takeSample() tea.Msg {
	ctx, cancel := context.WithTimeout(s.ctx, sampleTimeout)
	defer cancel()
	top, err := s.cfg.TakeSample(ctx)
	return sampleResultMsg{top, err}
}

// Update implements tea.Model.
func (s screenModel) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		s.columns, s.rows = msg.Width, msg.Height
	case tea.KeyPressMsg:
		return s.handleKey(msg.String())
	case sampleDueMsg:
		if int(msg) == s.nextSampleSeq && !s.isSampling {
			s.isSampling = true
			return s, s.takeSample
		}
	case sampleResultMsg:
		s.errorMessage, s.isSampling = "", false
		if errors.Is(msg.err, client.ErrNotPermitted) {
			s.permissionErr = msg.err
			return s, tea.Quit
		}
		if msg.err != nil {
			s.errorMessage = s.cfg.FormatError(msg.err)
		}
		if msg.err == nil || len(msg.sample.Cluster.Nodes) > 0 {
			s.lastSample, s.hasSample = msg.sample, true
		}
		s.nextSampleSeq++
		seq := s.nextSampleSeq
		return s, tea.Tick(s.cfg.RefreshInterval, func(time.Time) tea.Msg { return sampleDueMsg(seq) })
	}
	return s, nil
}

func (s screenModel) handleKey(key string) (tea.Model, tea.Cmd) {
	switch key {
	case "q", "Q", "esc", "ctrl+c":
		return s, tea.Quit
	case "ctrl+z":
		return s, tea.Suspend
	case "s":
		s.cfg.SortOrder = s.cfg.SortOrder.Next()
	case "space", "enter":
		if !s.isSampling {
			s.isSampling = true
			return s, s.takeSample
		}
	}
	return s, nil
}

// View implements tea.Model.
func (s screenModel) View() tea.View {
	v := tea.NewView(render.ClipToScreen(s.renderText(), s.rows, s.columns))
	v.AltScreen = true
	return v
}

func (s screenModel) renderText() string {
	help := fmt.Sprintf("q quit · s sort by %s · space refresh · every %v", s.cfg.SortOrder.Next(), s.cfg.RefreshInterval)
	if s.errorMessage != "" {
		help = s.errorMessage
	}
	if !s.hasSample {
		return help + "\n"
	}
	top := s.lastSample
	top.Locks, top.Sessions = slices.Clone(top.Locks), slices.Clone(top.Sessions)
	top.Sort(s.cfg.SortOrder)
	top.Principals = top.Principals[:min(len(top.Principals), 3)]
	// Locks get two thirds of the remaining lines, and sessions the rest.
	titles := 10 // lines used by headers and spacing
	if len(top.Principals) > 0 {
		titles += 3
	}
	titles += max(len(top.Clusters)-1, 0)
	lines := max(s.rows-titles-len(top.Nodes())-len(top.Principals), 2)
	sessions := min(len(top.Sessions), max(lines/3, lines-len(top.Locks)))
	top.Sessions = top.Sessions[:sessions]
	top.Locks = top.Locks[:min(len(top.Locks), lines-sessions)]
	var b strings.Builder
	b.WriteString(help + "\n")
	_ = render.WriteTop(&b, render.FormatTable, top, s.cfg.SortOrder, s.columns) // a strings.Builder never fails
	return b.String()
}
