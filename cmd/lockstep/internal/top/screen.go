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

// sampleTimeout is the timeout for taking one sample.
const sampleTimeout = 10 * time.Second

// Config configures the display.
type Config struct {
	Interval time.Duration
	Order    render.TopOrder
	// Sample returns the current state.
	Sample func(ctx context.Context) (render.Top, error)
	// Explain formats an error as a single line.
	Explain func(error) string
}

// Run displays samples until the user quits, the cluster rejects this client, or ctx is canceled. It
// always restores the terminal before returning.
func Run(ctx context.Context, cfg Config, terminal io.Writer) error {
	last, err := tea.NewProgram(newScreen(ctx, cfg), tea.WithContext(ctx), tea.WithOutput(terminal), tea.WithoutSignalHandler()).Run()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if s, ok := last.(screen); ok && err == nil {
		return s.rejected
	}
	return err
}

// screen is the state of the display.
type screen struct {
	ctx           context.Context //nolint:containedctx // bubbletea callbacks do not receive a context
	cfg           Config
	columns, rows int
	top           render.Top
	known         bool
	problem       string
	// rejected is the permission error that stopped the display, if any.
	rejected error
	// asked is the sequence number of the next sample. It is used to ignore stale timers.
	asked   int
	pending bool
}

// sampled carries the result of a sample, and due triggers the next one.
type (
	sampled struct {
		top render.Top
		err error
	}
	due int
)

var _ tea.Model = screen{}

func newScreen(ctx context.Context, cfg Config) screen {
	return screen{ctx: ctx, cfg: cfg, columns: 80, rows: 24, pending: true}
}

// Init implements tea.Model.
func (s screen) Init() tea.Cmd { return s.sample }

func (s screen) sample() tea.Msg {
	ctx, cancel := context.WithTimeout(s.ctx, sampleTimeout)
	defer cancel()
	top, err := s.cfg.Sample(ctx)
	return sampled{top, err}
}

// Update implements tea.Model.
func (s screen) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		s.columns, s.rows = msg.Width, msg.Height
	case tea.KeyPressMsg:
		return s.press(msg.String())
	case due:
		if int(msg) == s.asked && !s.pending {
			s.pending = true
			return s, s.sample
		}
	case sampled:
		s.problem, s.pending = "", false
		if errors.Is(msg.err, client.ErrNotPermitted) {
			s.rejected = msg.err
			return s, tea.Quit
		}
		if msg.err != nil {
			s.problem = s.cfg.Explain(msg.err)
		}
		if msg.err == nil || len(msg.top.Cluster.Nodes) > 0 {
			s.top, s.known = msg.top, true
		}
		s.asked++
		asked := s.asked
		return s, tea.Tick(s.cfg.Interval, func(time.Time) tea.Msg { return due(asked) })
	}
	return s, nil
}

func (s screen) press(key string) (tea.Model, tea.Cmd) {
	switch key {
	case "q", "Q", "esc", "ctrl+c":
		return s, tea.Quit
	case "ctrl+z":
		return s, tea.Suspend
	case "s":
		s.cfg.Order = s.cfg.Order.Next()
	case "space", "enter":
		if !s.pending {
			s.pending = true
			return s, s.sample
		}
	}
	return s, nil
}

// View implements tea.Model.
func (s screen) View() tea.View {
	v := tea.NewView(render.Clip(s.text(), s.rows, s.columns))
	v.AltScreen = true
	return v
}

func (s screen) text() string {
	help := fmt.Sprintf("q quit · s sort by %s · space refresh · every %v", s.cfg.Order.Next(), s.cfg.Interval)
	if s.problem != "" {
		help = s.problem
	}
	if !s.known {
		return help + "\n"
	}
	top := s.top
	top.Locks, top.Sessions = slices.Clone(top.Locks), slices.Clone(top.Sessions)
	top.Sort(s.cfg.Order)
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
	_ = render.WriteTop(&b, render.Table, top, s.cfg.Order, s.columns) // a strings.Builder never fails
	return b.String()
}
