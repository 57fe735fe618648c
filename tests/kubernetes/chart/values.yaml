image: ""
greeting: hello
budget: true
migration: "true"
