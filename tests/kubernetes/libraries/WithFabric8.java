import io.fabric8.kubernetes.api.model.ConfigMapBuilder;
import io.fabric8.kubernetes.client.KubernetesClient;
import io.fabric8.kubernetes.client.KubernetesClientBuilder;

/** Creates a ConfigMap with the name in its argument, as the user of $KUBECONFIG, and prints its uid. */
public class WithFabric8 {
    public static void main(String[] arguments) {
        var wanted = new ConfigMapBuilder().withNewMetadata().withName(arguments[0]).endMetadata().build();
        try (KubernetesClient client = new KubernetesClientBuilder().build()) {
            System.out.println(client.configMaps().resource(wanted).create().getMetadata().getUid());
        }
    }
}
