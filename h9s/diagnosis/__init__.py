"""Says why an object is unwell, and what to do next: for `howbectl why`, `describe`, `rollout status`,
`notify`, `stack`, the resource `diagnoses` and the web page.

An object is unwell if it needs somebody's attention. A rule is a function that returns the `Verdict` on an
object; most are named `of_...`. `rules.diagnose` chooses the rule, and runs it on a `Snapshot`, which holds
only what its user may read. So no answer can reveal more than that. All modules are pure except `reading`,
which fills a snapshot with the lists that the rules turn out to need.
"""
