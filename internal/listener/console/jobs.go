package console

import (
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
)

// shownJobs is how many jobs the overview names.
const shownJobs = 5

// jobProblems returns the overview's problems for the jobs that fail or cannot be checked, the errors first.
func (r *request) jobProblems() []problem {
	list, err := r.node.Jobs.List(r.ctx, true)
	if err != nil {
		return []problem{{"warning", "The background jobs cannot be checked: " + err.Error()}}
	}
	var failing, unknown []problem
	for _, job := range list.Jobs {
		if job.State == jobapi.Failing {
			failing = append(failing, problem{"error", fmt.Sprintf("The %s %s is failing: %s", job.Kind, job.Name, job.Reason)})
		} else {
			unknown = append(unknown, problem{"warning", fmt.Sprintf("The state of the %s %s is unknown: %s", job.Kind, job.Name, job.Reason)})
		}
	}
	problems := slices.Concat(failing, unknown)
	if more := len(problems) - shownJobs; more > 0 {
		problems = append(problems[:shownJobs], problem{"warning", fmt.Sprintf("More jobs that fail or cannot be checked: %d. 'tidemark jobs' lists them.", more)})
	}
	if list.HiddenProblems > 0 {
		problems = append(problems, problem{"warning", fmt.Sprintf("Jobs that fail or cannot be checked, and that you may not describe: %d.", list.HiddenProblems)})
	}
	if list.Stale {
		problems = append(problems, problem{"warning", "This node cannot confirm that its metadata is current."})
	}
	return problems
}
