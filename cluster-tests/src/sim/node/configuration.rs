//! The parts of a node that the product builds from its configuration file: the notifier and the keys for secrets.

use std::sync::{Arc, LazyLock};

use campanile_server::config::{Config, EncryptionKey, NotifyRule, ServeArgs, load_from};
use campanile_server::notify::Notifier;
use campanile_server::secret_cipher::SecretCipher;

use super::SimNode;

/// The configuration of all nodes. Every notice has a recipient, unless its schedule or its namespace says otherwise.
static CONFIG: LazyLock<Config> = LazyLock::new(|| {
    let loaded = load_from(Vec::new(), &ServeArgs { dev: true, ..ServeArgs::default() });
    let mut config = loaded.expect("the default configuration is valid").config;
    config.cluster.name = "simulated".into();
    config.api.public_url = Some("http://campanile.example".into());
    config.pagerduty.url = "http://pagerduty.example/ok".into();
    config.notify =
        vec![NotifyRule { webhook: Some("http://operators.example/ok".into()), ..NotifyRule::default() }];
    config
});

impl SimNode {
    /// Returns the notifier and the cipher for a new process.
    ///
    /// If there are keys, the cluster is in the middle of their rotation: all nodes have both, and each start draws the
    /// one that encrypts. So leaders encrypt the secrets again.
    pub(super) fn configured(&self) -> (Option<Arc<Notifier>>, SecretCipher) {
        let (environment, mut config) = (&self.0.environment, CONFIG.clone());
        if environment.settings.has_secret_keys {
            let order = self.rng().pick(&[[1, 2], [2, 1]]);
            config.secrets.keys = order.map(|byte| EncryptionKey::from([byte; 32])).to_vec();
        }
        let notifier = environment.messages.clone().map(|post_json| {
            let notifier = Notifier::new(&config, &[], post_json).expect("the recipients are valid");
            Arc::new(notifier.with_pace(environment.settings.pace))
        });
        (notifier, SecretCipher::new(&config.secrets.keys))
    }
}
