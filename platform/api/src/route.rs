//! The columns of the table of routes, and the macro that reads the table.

use std::fmt::Display;
use std::marker::PhantomData;

use axum::http::Method;
use axum::response::Response;
use axum::routing::MethodFilter;
use codeco_protocol::api::ApiRole;
use futures::future::BoxFuture;

use crate::call::Input;
use crate::fleet::ApiError;

/// The beginning of every path.
pub const PATH_PREFIX: &str = "/api/v1";

/// The credential that a route needs.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Needs {
    /// A token of at least this role.
    Token(ApiRole),
    /// None while the member offers sign-in, because a person who signs in has no token yet. Otherwise a token
    /// of at least this role, so that strangers learn nothing.
    SignInOr(ApiRole),
}

/// The effect of a request, which decides its place in the audit trail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// It is left out of the trail.
    Reads,
    /// It is recorded, because its answer may hold secrets.
    Reveals,
    /// It is recorded among the changes.
    Changes,
}

/// The admission of a token that is confined to namespaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// It is admitted, because the answer holds nothing of a namespace.
    AnyNamespace,
    /// It is admitted, and the handler MUST check each object of the request or answer.
    EachObject,
    /// The path's `{namespace}` must be one of its own.
    NamespaceInPath,
    /// The query's `namespace` must be one of its own, and the handler MUST filter by it.
    NamespaceInQuery,
    /// It is refused.
    WholeFleet,
}

/// All that the guard knows about a route. No column has a default.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Policy {
    pub(crate) needs: Needs,
    pub(crate) effect: Effect,
    pub(crate) scope: Scope,
}

/// Reads the input of a request, and answers it.
pub(crate) type Handler = for<'a> fn(Input<'a>) -> BoxFuture<'a, Result<Response, ApiError>>;

/// A route, as the server sees it.
pub(crate) struct Row {
    pub(crate) method: MethodFilter,
    pub(crate) path: &'static str,
    pub(crate) policy: Policy,
    pub(crate) handler: Handler,
}

/// A route that answers with `A`, as a client sees it.
#[derive(Debug)]
pub struct Route<A> {
    /// Its method.
    pub method: Method,
    pub(crate) template: &'static str,
    pub(crate) answer: PhantomData<fn() -> A>,
}

impl<A> Route<A> {
    /// Returns the path after `/api/v1/`, with `names` in the places of its parameters.
    #[must_use]
    pub fn path(&self, names: &[&dyn Display]) -> String {
        debug_assert_eq!(self.template.matches('{').count(), names.len(), "{}", self.template);
        let mut names = names.iter();
        let fill = |segment: &str| {
            let name = if segment.starts_with('{') { names.next() } else { None };
            name.map_or_else(|| segment.to_owned(), ToString::to_string)
        };
        self.template.split('/').skip(1).map(fill).collect::<Vec<_>>().join("/")
    }
}

// Defines a `Route` for each row, `ROWS` for the router, and in tests `describe` for the reference. A row's
// types are the ones with which its handler is called, so a row that differs from its handler does not compile.
macro_rules! table {
    ($($section:literal {$(
        $(#[doc = $sentence:literal])+
        $name:ident = $method:ident $path:literal, $needs:expr, $effect:expr, $scope:expr, [$($command:literal),*],
        $module:ident::$handler:ident($($part:ident: $input:ty),*) -> $answer:ty;
    )+})+) => {
        $($(
            $(#[doc = $sentence])+
            pub const $name: $crate::Route<$answer> = $crate::Route {
                method: axum::http::Method::$method,
                template: $path,
                answer: std::marker::PhantomData,
            };
        )+)+

        #[allow(unused_mut, reason = "some handlers take no input")]
        pub(crate) static ROWS: &[$crate::route::Row] = &[$($($crate::route::Row {
            method: axum::routing::MethodFilter::$method,
            path: $path,
            policy: $crate::route::Policy { needs: $needs, effect: $effect, scope: $scope },
            handler: |mut input| Box::pin(async move {
                let answer = $crate::$module::$handler(input.call $(, input.$part::<$input>().await?)*).await;
                Ok($crate::reply::respond::<$answer>(answer))
            }),
        },)+)+];

        #[cfg(test)]
        pub(crate) fn describe(reference: &mut $crate::reference::Reference) {
            $($(
                let heading = $crate::reference::Heading {
                    section: $section,
                    name: stringify!($name),
                    method: stringify!($method),
                    path: $path,
                    policy: $crate::route::Policy { needs: $needs, effect: $effect, scope: $scope },
                    sentence: concat!($($sentence),+).trim(),
                    commands: &[$($command),*],
                };
                reference.route(heading)$(.$part::<$input>())*.answer::<$answer>();
            )+)+
        }
    };
}

pub(crate) use table;

#[cfg(test)]
mod tests {
    use crate::routes;

    #[test]
    fn path_takes_its_names_in_order() {
        assert_eq!(routes::RESTART_APP.path(&[&"shop", &"web"]), "apps/shop/web/restart");
        assert_eq!(routes::ROTATE_CA.path(&[]), "ca/rotate");
    }
}
