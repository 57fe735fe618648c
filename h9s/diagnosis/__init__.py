"""Says why an object is unwell, and what to do next: for `howbectl why`, `describe`, `rollout status`,
`notify`, `stack`, the resource `diagnoses` and the web page.

`rules.diagnose` judges an object on a `Snapshot`, which holds only what its user may read. So no answer can
tell more than that. All modules are pure but `reading`, which fills a snapshot with the lists that the rules
turn out to need.
"""
