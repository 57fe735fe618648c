# The objects on which h9s keeps notes or fills in fields, as typed resources and as plain manifests.
terraform {
  required_providers {
    kubernetes = { source = "registry.terraform.io/hashicorp/kubernetes" }
  }
}

# Every resource that can be changed depends on this number.
variable "edition" { type = number }

# One load balancer asks for this address.
variable "address" { type = string }

resource "kubernetes_namespace_v1" "library" {
  metadata {
    name   = "library"
    labels = { "h9s.io/confined" = "true", edition = var.edition }
  }
}

locals {
  namespace = kubernetes_namespace_v1.library.metadata[0].name
  image     = "library.invalid/catalog:${var.edition}"
  nowhere   = { "example.com/nowhere" = "true" }
  pod = {
    nodeSelector = local.nowhere
    containers   = [{ name = "main", image = local.image, envFrom = [{ configMapRef = { name = "settings" } }] }]
  }
  following = { "h9s.io/rollout-on-change" = "true" }
  room      = { storageClassName = "shelves", accessModes = ["ReadWriteOnce"], resources = { requests = { storage = "16Mi" } } }
}

resource "kubernetes_config_map_v1" "settings" {
  metadata {
    name      = "settings"
    namespace = local.namespace
    labels    = { edition = var.edition }
  }
  data = { LANGUAGE = "en" }
}

resource "kubernetes_secret_v1" "login" {
  metadata {
    name      = "login"
    namespace = local.namespace
  }
  data = { password = "edition-${var.edition}" }
}

resource "kubernetes_deployment_v1" "catalog" {
  wait_for_rollout = false
  metadata {
    name        = "catalog"
    namespace   = local.namespace
    annotations = local.following
  }
  spec {
    selector { match_labels = { part = "catalog" } }
    template {
      metadata { labels = { part = "catalog" } }
      spec {
        node_selector = local.nowhere
        container {
          name  = "main"
          image = local.image
          env_from {
            config_map_ref { name = kubernetes_config_map_v1.settings.metadata[0].name }
          }
        }
      }
    }
  }
}

resource "kubernetes_cron_job_v1" "reminders" {
  metadata {
    name      = "reminders"
    namespace = local.namespace
  }
  spec {
    schedule = "0 ${var.edition} 29 2 *"
    job_template {
      metadata {}
      spec {
        template {
          metadata {}
          spec {
            restart_policy = "OnFailure"
            container {
              name  = "main"
              image = local.image
            }
          }
        }
      }
    }
  }
}

resource "kubernetes_service_v1" "chosen" {
  metadata {
    name      = "chosen"
    namespace = local.namespace
  }
  spec {
    type     = "LoadBalancer"
    selector = { part = "catalog" }
    port { port = 8000 + var.edition }
  }
  depends_on = [kubernetes_service_v1.asking]
}

# It asks for its address at first, and later leaves it to h9s.
resource "kubernetes_service_v1" "asking" {
  metadata {
    name      = "asking"
    namespace = local.namespace
  }
  spec {
    type             = "LoadBalancer"
    load_balancer_ip = var.edition == 1 ? var.address : null
    selector         = { part = "catalog" }
    port { port = 8000 }
  }
}

resource "kubernetes_persistent_volume_v1" "shelf" {
  metadata { name = "shelf" }
  spec {
    storage_class_name = "by-hand"
    capacity           = { storage = "16Mi" }
    access_modes       = ["ReadWriteOnce"]
    persistent_volume_source {
      host_path { path = abspath("${path.root}/shelf") }
    }
  }
}

resource "kubernetes_persistent_volume_claim_v1" "shelf" {
  metadata {
    name      = "shelf"
    namespace = local.namespace
    labels    = { edition = var.edition }
  }
  spec {
    storage_class_name = kubernetes_persistent_volume_v1.shelf.spec[0].storage_class_name
    access_modes       = ["ReadWriteOnce"]
    resources { requests = { storage = "16Mi" } }
  }
}

resource "kubernetes_manifest" "index" {
  manifest = {
    apiVersion = "apps/v1"
    kind       = "StatefulSet"
    metadata   = { name = "index", namespace = local.namespace, annotations = local.following }
    spec = {
      selector = { matchLabels = { part = "index" } }
      template = { metadata = { labels = { part = "index" } }, spec = local.pod }
      volumeClaimTemplates = [
        { apiVersion = "v1", kind = "PersistentVolumeClaim", metadata = { name = "exported" }, spec = local.room },
        { metadata = { name = "short" }, spec = local.room },
      ]
    }
  }
  depends_on = [kubernetes_config_map_v1.settings]
}

resource "kubernetes_manifest" "inventory" {
  manifest = {
    apiVersion = "batch/v1"
    kind       = "CronJob"
    metadata   = { name = "inventory", namespace = local.namespace }
    spec = {
      schedule    = "30 ${var.edition} 29 2 *"
      jobTemplate = { spec = { template = { spec = merge(local.pod, { restartPolicy = "OnFailure" }) } } }
    }
  }
}

resource "kubernetes_manifest" "search" {
  manifest = {
    apiVersion = "v1"
    kind       = "Service"
    metadata   = { name = "search", namespace = local.namespace }
    spec = {
      type     = "LoadBalancer"
      selector = { part = "index", edition = tostring(var.edition) }
      ports    = [{ port = 9000 }]
    }
  }
  depends_on = [kubernetes_service_v1.asking]
}
