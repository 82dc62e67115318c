/**
 * Runs the {@code @Scheduled} methods of a Spring Boot application once in the cluster.
 *
 * <p>An application uses only {@link campanile.spring.OncePerCluster}, {@link campanile.spring.Run} and the {@link
 * campanile.spring.CampanileProperties properties}. The rest has three layers, of which each uses only the next:
 *
 * <ol>
 *   <li>{@code ClusterScheduling} follows the life of the application context. {@code ScheduledMethods} takes the
 *       methods from Spring, and turns each into a {@code Job}.
 *   <li>{@code Replica} stores the jobs through its {@code Deployment}, and has a {@code Worker} for each scheduler of
 *       the application. A worker starts an {@code Attempt} for each lease.
 *   <li>{@code Client} sends their requests to a {@code Node} that responds.
 * </ol>
 */
package campanile.spring;
