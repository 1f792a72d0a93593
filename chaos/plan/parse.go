package plan

import (
	"bufio"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"lockstep/chaos/fault"
	"lockstep/chaos/planfield"
)

const (
	// formatVersion is the version of the plan format, including its default values.
	formatVersion = 2
	maxLineBytes  = 1024
	// MaxLines is the maximum number of lines in a plan.
	MaxLines = 1 << 18
)

// ErrInvalid is wrapped by all parse and validation errors.
var ErrInvalid = errors.New("plan: invalid plan")

// SyntaxError describes a parse error and its location. It wraps ErrInvalid.
type SyntaxError struct {
	// Line is the 1-based line number.
	Line int
	// InvalidWord is the invalid word, or empty if a word is missing.
	InvalidWord string
	// Message describes the error and may suggest a fix.
	Message string
}

// Error implements error.
func (e *SyntaxError) Error() string {
	if e.InvalidWord == "" {
		return fmt.Sprintf("plan: line %d: %s", e.Line, e.Message)
	}
	return fmt.Sprintf("plan: line %d: %q: %s", e.Line, e.InvalidWord, e.Message)
}

// Unwrap makes errors.Is(err, ErrInvalid) true.
func (e *SyntaxError) Unwrap() error { return ErrInvalid }

// String formats the plan as a header followed by one entry per line. It is the inverse of Parse.
func (p Plan) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "plan %d\nseed %d\n", formatVersion, p.Seed)
	for _, line := range p.lines() {
		b.WriteString(line.format())
		b.WriteByte('\n')
	}
	return b.String()
}

// Parse parses a plan. Blank lines and # comments are ignored, and omitted fields use their defaults.
// All errors wrap ErrInvalid, and errors in a specific line are of type *SyntaxError.
func Parse(text string) (Plan, error) { return parseWithDefaults(DefaultSettings(), text) }

// parseWithDefaults is Parse with s as the default settings.
func parseWithDefaults(s Settings, text string) (Plan, error) {
	p := &planParser{plan: Plan{Settings: s}, workerIndexByName: map[string]int{}, firstLineByKey: map[string]int{}}
	scanner := bufio.NewScanner(strings.NewReader(text))
	scanner.Buffer(make([]byte, 0, maxLineBytes), maxLineBytes)
	for scanner.Scan() {
		p.lineNumber++
		text, _, _ := strings.Cut(scanner.Text(), "#")
		p.unreadWords = strings.FieldsFunc(text, isSeparator)
		if len(p.unreadWords) == 0 {
			continue
		}
		if err := p.parseLine(); err != nil {
			return Plan{}, err
		}
	}
	if err := scanner.Err(); err != nil {
		return Plan{}, fmt.Errorf("%w: after line %d: %w", ErrInvalid, p.lineNumber, err)
	}
	if !p.sawHeader {
		return Plan{}, fmt.Errorf("%w: the first line must be \"plan %d\"", ErrInvalid, formatVersion)
	}
	return p.plan, nil
}

func isSeparator(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }

type planParser struct {
	plan        Plan
	sawHeader   bool
	lineNumber  int
	unreadWords []string
	// workerIndexByName is keyed by full worker name. firstLineByKey detects duplicates.
	workerIndexByName map[string]int
	firstLineByKey    map[string]int
	entryCount        int
}

func (p *planParser) syntaxError(word, format string, args ...any) error {
	return &SyntaxError{Line: p.lineNumber, InvalidWord: word, Message: fmt.Sprintf(format, args...)}
}

// nextWord returns the next word, or "" at the end of the line.
func (p *planParser) nextWord() string {
	if len(p.unreadWords) == 0 {
		return ""
	}
	w := p.unreadWords[0]
	p.unreadWords = p.unreadWords[1:]
	return w
}

// checkUnique returns an error if key has occurred before.
func (p *planParser) checkUnique(key, word string) error {
	if firstLine := p.firstLineByKey[key]; firstLine > 0 {
		return p.syntaxError(word, "already appears in line %d", firstLine)
	}
	p.firstLineByKey[key] = p.lineNumber
	return nil
}

var parsersByKeyword = map[string]func(*planParser) error{
	"seed": (*planParser).parseSeed, "set": (*planParser).parseSetting, "clock": (*planParser).parseClock,
	"namespace": (*planParser).parseNamespace, "worker": (*planParser).parseWorker,
	"step": (*planParser).parseStep, "fault": (*planParser).parseFault,
}

func (p *planParser) parseLine() error {
	keyword := p.nextWord()
	if !p.sawHeader {
		return p.parseHeader(keyword)
	}
	parse := parsersByKeyword[keyword]
	if parse == nil {
		keywords := slices.Sorted(maps.Keys(parsersByKeyword))
		return p.syntaxError(keyword, "unknown keyword; expected one of %s%s",
			strings.Join(keywords, ", "), planfield.DidYouMean(keyword, keywords))
	}
	p.entryCount++
	if p.entryCount > MaxLines {
		return p.syntaxError(keyword, "plan exceeds the limit of %d lines", MaxLines)
	}
	if err := parse(p); err != nil {
		return err
	}
	if rest := p.nextWord(); rest != "" {
		return p.syntaxError(rest, "unexpected word")
	}
	return nil
}

func (p *planParser) parseHeader(keyword string) error {
	if version := p.nextWord(); keyword != "plan" || version != strconv.Itoa(formatVersion) {
		return p.syntaxError(strings.TrimSpace(keyword+" "+version), "the first line must be \"plan %d\"", formatVersion)
	}
	p.sawHeader = true
	return nil
}

func (p *planParser) parseSeed() error {
	text := p.nextWord()
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return p.syntaxError(text, "the seed must be an integer below 2^64")
	}
	p.plan.Seed = n
	return p.checkUnique("seed", text)
}

func (p *planParser) parseSetting() error {
	word := p.nextWord()
	name, _, ok := strings.Cut(word, "=")
	if !ok {
		return p.syntaxError(word, "expected name=value, such as voters=5")
	}
	if err := p.checkUnique("set "+name, name); err != nil {
		return err
	}
	rest := p.unreadWords
	p.unreadWords = []string{word}
	err := p.parseFields(p.plan.Settings.fields())
	p.unreadWords = rest
	return err
}

func (p *planParser) parseClock() error {
	c := ClockSkew{Process: p.nextWord()}
	if !fault.IsNumberedName(c.Process, 'n') && !fault.IsNumberedName(c.Process, 'c') {
		return p.syntaxError(c.Process, "a clock must belong to a node or client process, such as n1 or c1")
	}
	if err := p.checkUnique("clock "+c.Process, c.Process); err != nil {
		return err
	}
	if err := p.parseFields(c.fields()); err != nil {
		return err
	}
	p.plan.ClockSkews = append(p.plan.ClockSkews, c)
	return nil
}

func (p *planParser) findOrAddWorker() (*Worker, error) {
	fullName := p.nextWord()
	if err := checkWorkerFullName(fullName); err != nil {
		return nil, p.syntaxError(fullName, "expected a client process and one of its workers, such as c1/w2")
	}
	i, ok := p.workerIndexByName[fullName]
	if !ok {
		i = len(p.plan.Workers)
		p.workerIndexByName[fullName] = i
		client, name, _ := strings.Cut(fullName, "/")
		p.plan.Workers = append(p.plan.Workers, Worker{Client: client, Name: name, Iterations: 1})
	}
	return &p.plan.Workers[i], nil
}

func (p *planParser) parseWorker() error {
	w, err := p.findOrAddWorker()
	if err != nil {
		return err
	}
	if err := p.checkUnique("worker "+w.FullName(), w.FullName()); err != nil {
		return err
	}
	return p.parseFields(w.fields())
}

func (p *planParser) parseStep() error {
	w, err := p.findOrAddWorker()
	if err != nil {
		return err
	}
	var s Step
	if err := p.parseFields(s.fields()); err != nil {
		return err
	}
	word := p.nextWord()
	s.Action = newAction(word)
	if s.Action == nil {
		return p.syntaxError(word, "unknown step; expected one of %s%s",
			strings.Join(actionKeywords(), ", "), planfield.DidYouMean(word, actionKeywords()))
	}
	if err := p.parseFields(s.Action.fields()); err != nil {
		return err
	}
	w.Steps = append(w.Steps, s)
	return nil
}

func (p *planParser) parseFault() error {
	id := p.nextWord()
	n, err := strconv.ParseUint(id, 10, 31)
	if err != nil || n == 0 || id[0] == '0' {
		return p.syntaxError(id, "expected a positive fault ID, as in: fault 1 at=10s for=5s crash")
	}
	f := Fault{ID: int(n), Duration: durationUnset}
	if err := p.checkUnique("fault "+id, id); err != nil {
		return err
	}
	if err := p.parseFields(f.fields()); err != nil {
		return err
	}
	word := p.nextWord()
	if slices.ContainsFunc(faultKindNames(), func(name string) bool { return strings.HasPrefix(name, word+" ") }) {
		word = strings.TrimSpace(word + " " + p.nextWord())
	}
	f.Effect = fault.NewEffect(word)
	if f.Effect == nil {
		return p.syntaxError(word, "unknown kind of fault%s", planfield.DidYouMean(word, faultKindNames()))
	}
	if f.Duration == durationUnset {
		f.Duration = f.minDuration()
	}
	if f.Duration < f.minDuration() {
		return p.syntaxError("for="+f.Duration.String(), "%s must last at least %v", word, f.minDuration())
	}
	if err := p.parseFields(f.Effect.Fields()); err != nil {
		return err
	}
	p.plan.Faults = append(p.plan.Faults, f)
	return nil
}

// durationUnset is a placeholder for an omitted duration until the fault kind has been parsed.
const durationUnset time.Duration = -1

// parseFields consumes consecutive name=value pairs.
func (p *planParser) parseFields(fields []planfield.Field) error {
	seen := map[string]bool{}
	for len(p.unreadWords) > 0 {
		name, text, ok := strings.Cut(p.unreadWords[0], "=")
		if !ok {
			break
		}
		i := slices.IndexFunc(fields, func(f planfield.Field) bool { return f.Name == name })
		if i < 0 {
			names := fieldNames(fields)
			return p.syntaxError(name, "unknown field%s%s", formatList("; expected one of ", names), planfield.DidYouMean(name, names))
		}
		if seen[name] {
			return p.syntaxError(name, "appears twice in the line")
		}
		seen[name] = true
		if err := fields[i].Set(text); err != nil {
			return p.syntaxError(p.unreadWords[0], "%v", err)
		}
		p.unreadWords = p.unreadWords[1:]
	}
	return nil
}

func faultKindNames() []string {
	var names []string
	for _, k := range fault.Kinds() {
		names = append(names, k.Name)
	}
	return names
}

func fieldNames(fields []planfield.Field) []string {
	names := make([]string, len(fields))
	for i, f := range fields {
		names[i] = f.Name
	}
	return names
}

func formatList(prefix string, words []string) string {
	if len(words) == 0 {
		return ""
	}
	return prefix + strings.Join(words, ", ")
}
